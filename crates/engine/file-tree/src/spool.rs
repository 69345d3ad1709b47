//! Temporary copies of files that are changing.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use crate::blocks::{BlockChange, Blocks};
use crate::entry::FileId;
use crate::{Entry, FileWriter, OwnerMap};

/// Free space that the spool leaves for the workload.
const RESERVE: u64 = 64 << 20;

/// The default has no directory, and so no space.
#[derive(Debug, Default)]
pub(crate) struct Spool {
    dir: Option<PathBuf>,
    /// The contents of the complete copies that are not reflinks.
    blocks: HashMap<FileId, Blocks>,
}

fn check_space(file: &File, bytes: u64) -> io::Result<()> {
    let stat = rustix::fs::fstatvfs(file)?;
    let (free, needed) = (stat.f_bavail.saturating_mul(stat.f_frsize), bytes + RESERVE);
    // A file system without a size limit reports no blocks.
    if stat.f_blocks > 0 && free < needed {
        let message = format!(
            "a temporary copy needs {} MiB of free space on the node, which has {} MiB",
            needed.div_ceil(1 << 20),
            free >> 20
        );
        return Err(io::Error::new(io::ErrorKind::StorageFull, message));
    }
    Ok(())
}

impl Spool {
    pub(crate) fn new(dir: &Path) -> io::Result<Self> {
        if dir.as_os_str().is_empty() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        crate::writer::empty_tree(dir, OwnerMap::current())?;
        Ok(Self {
            dir: Some(dir.to_owned()),
            blocks: HashMap::new(),
        })
    }

    pub(crate) fn path(&self, (device, inode): FileId) -> io::Result<PathBuf> {
        let dir = self.dir.as_ref().ok_or(io::ErrorKind::StorageFull)?;
        Ok(dir.join(format!("{device}-{inode}")))
    }

    /// Makes the copy equal to `source`, by a reflink or by writing the parts that differ.
    pub(crate) fn update(
        &mut self,
        entry: &Entry,
        source: &File,
        deadline: Option<Instant>,
    ) -> io::Result<()> {
        let known = self.blocks.remove(&entry.id());
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(known.is_none())
            .open(self.path(entry.id())?)?;
        let old = file.metadata()?;
        if known.is_none() && rustix::fs::ioctl_ficlone(&file, source).is_ok() {
            return Ok(());
        }
        if known.is_none() && file.metadata()?.len() > 0 {
            // The reflink failed halfway.
            file.set_len(0)?;
        }
        check_space(
            &file,
            source.metadata()?.blocks().saturating_sub(old.blocks()) * 512,
        )?;
        file.set_len(entry.size)?;
        let copy = FileWriter {
            file,
            old_size: old.len(),
            space: None,
        };
        let blocks =
            known
                .unwrap_or_default()
                .update(source, entry.size, deadline, &mut |change| match change {
                    BlockChange::Write(offset, data) => copy.write_at(data, offset),
                    BlockChange::Zero(range) => copy.zero(range),
                })?;
        self.blocks.insert(entry.id(), blocks);
        Ok(())
    }

    /// Frees a copy's space. A copy that remains is overwritten or removed later.
    pub(crate) fn remove(&mut self, id: FileId) {
        self.blocks.remove(&id);
        let _ = self.path(id).and_then(std::fs::remove_file);
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        // The caller has to remove leftovers after a crash anyway.
        let _ = self.dir.as_ref().map(std::fs::remove_dir_all);
    }
}
