//! Stores the memory of snapshots, with hard links to the files that their guests booted from.

use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use prism_driver::{DriverResult, SnapshotSize};
use prism_jail::RunDir;
use prism_safe_files::walk::children;
use rustix::fs::{Mode, OFlags};
use tempfile::TempDir;

use super::{DISK, archive};
use crate::boot::copy_sparse;
use crate::profile::MachineProfile;
use crate::{MicroVmConfig, random_bytes};

const MEMORY: &str = "memory";
/// A symbolic link whose text is the archive's path, relative to the data directory.
const ARCHIVE_LINK: &str = "archive";
const MAX_SAVED_FILES: usize = 16;

/// The immutable files that a guest starts from.
pub(crate) struct BootFiles {
    pub(crate) kernel: PathBuf,
    pub(crate) initramfs: PathBuf,
    pub(crate) root: PathBuf,
    /// A disk with the uploads, for a monitor without virtiofs.
    pub(crate) uploads: Option<PathBuf>,
    /// The directory of a saved machine.
    pub(crate) memory: Option<PathBuf>,
}

impl BootFiles {
    /// The directory with the links of an instance's run.
    pub(crate) fn dir_of(run: &RunDir) -> PathBuf {
        run.private().join("boot")
    }

    fn named(dir: &Path) -> Self {
        Self {
            kernel: dir.join("kernel"),
            initramfs: dir.join("initramfs"),
            root: dir.join("root"),
            uploads: Some(dir.join("uploads")),
            memory: Some(dir.join(MEMORY)),
        }
    }

    fn find(dir: &Path) -> Self {
        let mut files = Self::named(dir);
        files.uploads.take_if(|path| !path.exists());
        files.memory.take_if(|path| !path.exists());
        files
    }

    /// Links the files into `dir`, so that they outlast their sources.
    pub(crate) fn link_into(&self, dir: &Path) -> io::Result<Self> {
        let links = Self::named(dir);
        fs::create_dir_all(dir)?;
        link(&self.kernel, &links.kernel)?;
        link(&self.initramfs, &links.initramfs)?;
        link(&self.root, &links.root)?;
        if let (Some(from), Some(to)) = (&self.uploads, links.uploads) {
            link(from, &to)?;
        }
        if let (Some(from), Some(to)) = (&self.memory, links.memory) {
            fs::create_dir(&to)?;
            for entry in fs::read_dir(from)? {
                let name = entry?.file_name();
                link(&from.join(&name), &to.join(name))?;
            }
        }
        Ok(Self::find(dir))
    }
}

fn link(from: &Path, to: &Path) -> io::Result<()> {
    match fs::hard_link(from, to) {
        Err(e) if e.kind() == io::ErrorKind::CrossesDevices => copy_sparse(from, to),
        linked => linked,
    }
}

/// Moves a saved machine out of the jail's reach. Each file is checked once it cannot be swapped.
pub(super) fn take_from_jail(shared: &Path, staging: &Path) -> io::Result<()> {
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let (source, target) = (
        rustix::fs::open(shared, flags, Mode::empty())?,
        staging.join(MEMORY),
    );
    fs::create_dir(&target)?;
    for (index, entry) in children(&source)?.enumerate() {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy();
        let path = target.join(&*name);
        rustix::fs::renameat(&source, entry.file_name(), rustix::fs::CWD, &path)?;
        if index >= MAX_SAVED_FILES || !path.symlink_metadata()?.is_file() {
            return Err(io::Error::other(format!(
                "the monitor saved an unexpected file, {name:?}"
            )));
        }
    }
    Ok(())
}

/// The memory of one snapshot.
pub(crate) struct SavedMemory {
    pub(crate) dir: PathBuf,
    pub(crate) profile: MachineProfile,
}

impl SavedMemory {
    pub(super) fn disk(&self) -> PathBuf {
        self.dir.join(DISK)
    }

    /// The files to start from, if the memory can continue on `target`.
    pub(crate) fn files_for(&self, target: &MachineProfile) -> DriverResult<BootFiles> {
        self.profile.check_restore(target)?;
        // Missing memory must fail the start, not turn it into a boot.
        Ok(BootFiles {
            memory: Some(self.dir.join(MEMORY)),
            ..BootFiles::find(&self.dir)
        })
    }
}

/// The memory of this node's snapshots.
pub(crate) struct MemoryStore {
    dir: PathBuf,
    data_dir: PathBuf,
}

impl MemoryStore {
    pub(crate) fn new(config: &MicroVmConfig) -> Self {
        Self {
            dir: config.dir(MEMORY),
            data_dir: config.data_dir.clone(),
        }
    }

    fn path(&self, key: u128) -> PathBuf {
        self.dir.join(format!("{key:032x}"))
    }

    pub(super) fn find(&self, key: u128) -> Option<SavedMemory> {
        let dir = self.path(key);
        let profile = MachineProfile::read(&dir).ok()?;
        Some(SavedMemory { dir, profile })
    }

    /// Stores the disk and memory in `staging`, and writes their archive to `path`.
    pub(super) fn publish(
        &self,
        staging: TempDir,
        run: &RunDir,
        profile: &MachineProfile,
        path: &Path,
    ) -> io::Result<SnapshotSize> {
        let (dir, key) = (staging.path(), u128::from_le_bytes(random_bytes()?));
        let booted = BootFiles {
            memory: None,
            ..BootFiles::find(&BootFiles::dir_of(run))
        };
        booted.link_into(dir)?;
        prism_egress::copy_authority(&BootFiles::dir_of(run), dir)?;
        profile.write(dir)?;
        symlink(
            path.strip_prefix(&self.data_dir).unwrap_or(path),
            dir.join(ARCHIVE_LINK),
        )?;
        let memory_bytes = sync_files(&dir.join(MEMORY))?;
        sync_files(dir)?;
        prism_fs::private_dir(&self.dir)?;
        // The archive comes first, because memory without one is an orphan.
        let mut size = archive::write(path, &dir.join(DISK), Some(key))?;
        fs::rename(dir, self.path(key))
            .and_then(|()| prism_fs::sync(&self.dir))
            .inspect_err(|_| drop(fs::remove_file(path)))?;
        size.bytes = size.bytes.saturating_add(memory_bytes);
        Ok(size)
    }

    /// Removes the memory of deleted snapshots.
    pub(crate) fn remove_orphans(&self) {
        for entry in fs::read_dir(&self.dir).into_iter().flatten().flatten() {
            let archive = entry
                .path()
                .join(ARCHIVE_LINK)
                .read_link()
                .and_then(|path| self.data_dir.join(path).metadata());
            if archive.is_err_and(|e| e.kind() == io::ErrorKind::NotFound)
                && let Err(e) = fs::remove_dir_all(entry.path())
            {
                tracing::warn!(path = %entry.path().display(), error = %e, "could not remove the memory of a deleted snapshot");
            }
        }
    }
}

/// Makes a directory and its files durable, and returns their total length.
fn sync_files(dir: &Path) -> io::Result<u64> {
    let mut bytes = 0u64;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let meta = entry.metadata()?;
        if meta.is_file() {
            prism_fs::sync(entry.path())?;
            bytes = bytes.saturating_add(meta.len());
        }
    }
    prism_fs::sync(dir)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_in_a_saved_machine_are_refused() {
        let [jail, outside, first, second] = [(); 4].map(|()| tempfile::tempdir().unwrap());
        fs::write(outside.path().join("file"), "").unwrap();
        symlink(outside.path(), jail.path().join("link")).unwrap();
        assert!(take_from_jail(&jail.path().join("link"), first.path()).is_err());
        assert!(take_from_jail(jail.path(), second.path()).is_err());
        assert!(outside.path().join("file").exists());
    }
}
