//! Adds objects to a directory.

use std::fs::{self, File, Permissions};
use std::io::{self, Seek, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use prism_fs::{FileLock, TempPath, open_lock_file, private_dir};

use crate::{BUILD_LOCK, INITIAL_MODE, ObjectDir, pin, sha256_of};

/// Starts writing a file to disk. Only a hint, which lets later syncs share one journal commit.
pub fn start_writeback(file: &File) {
    #[cfg(target_os = "linux")]
    let _ = prism_sys::writeback::start(file);
    #[cfg(not(target_os = "linux"))]
    let _ = file;
}

impl ObjectDir {
    /// Creates a temporary file to fill and publish.
    pub fn stage(&self) -> io::Result<(TempPath, File)> {
        let (path, mut options) = (TempPath::random_in(&self.dir), File::options());
        options.write(true).create_new(true).mode(INITIAL_MODE);
        options.open(&path.0).map(|file| (path, file))
    }

    /// Syncs verified files and gives them their names, which [`Self::sync`] makes durable.
    pub fn publish(&self, files: &[(&str, &Path)]) -> io::Result<()> {
        prism_fs::sync_batch(&Vec::from_iter(files.iter().map(|(_, path)| path)))?;
        files
            .iter()
            .try_for_each(|(name, path)| self.publish_synced(name, path))
    }

    /// Like [`Self::publish`], for one file that the caller has already synced.
    pub fn publish_synced(&self, name: &str, path: &Path) -> io::Result<()> {
        let _lock = self.lock_stamps()?;
        fs::rename(path, self.path(name))
    }

    /// Makes the names of all published objects durable.
    pub fn sync(&self) -> io::Result<()> {
        prism_fs::sync(&self.dir)
    }

    /// Stores verified contents durably.
    pub fn put(&self, objects: &[(String, &[u8])]) -> io::Result<()> {
        let mut staged = Vec::new();
        for (name, bytes) in objects {
            let (path, mut file) = self.stage()?;
            file.write_all(bytes)?;
            start_writeback(&file);
            staged.push((name.as_str(), path));
        }
        let files = staged.iter().map(|(name, path)| (*name, path.0.as_path()));
        self.publish(&Vec::from_iter(files))?;
        self.sync()
    }

    /// Returns a read-only object. If it is missing, `build` creates it at the path it is given.
    /// A directory has one build at a time.
    pub fn get_or_build(
        &self,
        name: &str,
        build: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<PathBuf> {
        let path = self.path(name);
        if self.touch(name).is_ok() {
            return Ok(path);
        }
        let failed = |e: io::Error| {
            io::Error::new(e.kind(), format!("cannot write {}: {e}", path.display()))
        };
        let _lock = private_dir(&self.dir)
            .and_then(|()| FileLock::acquire(open_lock_file(&self.path(BUILD_LOCK))?))
            .map_err(failed)?;
        if self.touch(name).is_err() {
            let partial = TempPath(self.path("partial"));
            let _ = fs::remove_file(&partial.0);
            build(&partial.0)?;
            fs::set_permissions(&partial.0, Permissions::from_mode(0o444))
                .and_then(|()| self.publish(&[(name, partial.0.as_path())]))
                .and_then(|()| self.touch(name))
                .map_err(failed)?;
        }
        Ok(path)
    }

    /// Adds a file that no longer changes, pinned in the directory `holder`. Returns its digest and size.
    pub fn adopt(&self, path: &Path, holder: &Path) -> io::Result<(String, u64)> {
        self.add_file(path, holder, true)
    }

    /// Like [`Self::adopt`], for a file that is still in use and must not be changed.
    pub fn add_copy(&self, path: &Path, holder: &Path) -> io::Result<(String, u64)> {
        self.add_file(path, holder, false)
    }

    fn add_file(&self, path: &Path, holder: &Path, may_link: bool) -> io::Result<(String, u64)> {
        let mut file = File::open(path)?;
        let ((sha256, size), meta) = (sha256_of(&file)?, file.metadata()?);
        let (object, held) = (self.path(&sha256), holder.join(&sha256));
        if object.exists() && pin(&object, &held).is_ok() {
            return Ok((sha256, size));
        }
        private_dir(&self.dir)?;
        // A file with another name or owner could still be changed.
        let (temporary, mut copy);
        let is_private = meta.nlink() == 1 && meta.uid() == rustix::process::geteuid().as_raw();
        let source = if may_link && is_private {
            file.set_permissions(Permissions::from_mode(INITIAL_MODE))?;
            path
        } else {
            (temporary, copy) = self.stage()?;
            file.rewind()?;
            io::copy(&mut file, &mut copy)?;
            temporary.0.as_path()
        };
        prism_fs::sync(source)?;
        pin(source, &object)?;
        pin(&object, &held)?;
        Ok((sha256, size))
    }
}
