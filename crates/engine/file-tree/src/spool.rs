//! Temporary copies of files that are changing.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use crate::contents::{next_extent, pieces, read_padded};
use crate::entry::FileId;
use crate::{Entry, FileWriter, OwnerMap};

/// Free space that the spool leaves for the workload.
const RESERVE: u64 = 64 << 20;

#[derive(Debug)]
pub(crate) struct Spool(PathBuf);

pub(crate) fn check_deadline(deadline: Option<Instant>) -> io::Result<()> {
    if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
        let message = "could not copy the latest changes within the freeze's time limit; retry when the workload writes less";
        return Err(io::Error::new(io::ErrorKind::TimedOut, message));
    }
    Ok(())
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
        crate::writer::empty_tree(dir, OwnerMap::current())?;
        Ok(Self(dir.to_owned()))
    }

    pub(crate) fn path(&self, (device, inode): FileId) -> PathBuf {
        self.0.join(format!("{device}-{inode}"))
    }

    /// Makes the copy equal to `source`, by a reflink or by writing the parts that differ.
    pub(crate) fn update(
        &self,
        entry: &Entry,
        source: &File,
        deadline: Option<Instant>,
    ) -> io::Result<()> {
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(self.path(entry.id()))?;
        let old = file.metadata()?;
        file.set_len(entry.size)?;
        if rustix::fs::ioctl_ficlone(&file, source).is_ok() {
            return Ok(());
        }
        check_space(
            &file,
            source.metadata()?.blocks().saturating_sub(old.blocks()) * 512,
        )?;
        let copy = FileWriter {
            file,
            old_size: old.len(),
        };
        let (mut wanted, mut present) = (Vec::new(), Vec::new());
        let mut done = 0;
        while let Some(extent) = next_extent(source, done..entry.size)? {
            copy.zero(done..extent.start)?;
            done = extent.end;
            for (offset, length) in pieces(extent) {
                check_deadline(deadline)?;
                wanted.resize(length, 0);
                read_padded(source, &mut wanted, offset)?;
                if offset < copy.old_size {
                    present.resize(length, 0);
                    read_padded(&copy.file, &mut present, offset)?;
                    if present == wanted {
                        continue;
                    }
                }
                copy.write_at(&wanted, offset)?;
            }
        }
        copy.zero(done..entry.size)
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        // The caller has to remove leftovers after a crash anyway.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
