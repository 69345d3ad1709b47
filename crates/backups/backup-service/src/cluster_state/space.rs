//! Keeps the files of a cluster backup from filling their file system.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// A file system in memory, for backups while the data disk is full.
pub(crate) const MEMORY: &str = "/dev/shm";
/// Half of what the gateway reserves for accepted work, so that the store can always write.
const DISK_RESERVE_MAX: u64 = 128 << 20;
const MEMORY_USE_MAX: u64 = 1 << 30;

/// The part of a file system that a backup may use.
#[derive(Clone, Debug)]
pub(crate) struct BackupSpace {
    dir: PathBuf,
    reserved: u64,
}

/// The free and total bytes. A file system without a limit reports a total of 0.
fn measure(dir: &Path) -> io::Result<(u64, u64)> {
    let stat = rustix::fs::statvfs(dir)?;
    let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
    Ok((bytes(stat.f_bavail), bytes(stat.f_blocks)))
}

impl BackupSpace {
    /// All of the data disk except a reserve for the store.
    ///
    /// # Errors
    /// Fails if `dir` cannot be measured.
    pub fn on_disk(dir: &Path) -> io::Result<Self> {
        let (_, total) = measure(dir)?;
        Ok(Self {
            dir: dir.to_owned(),
            reserved: (total / 40).min(DISK_RESERVE_MAX),
        })
    }

    /// Half of the free space of a file system in memory, up to 1 GiB.
    ///
    /// # Errors
    /// Fails if `dir` cannot be measured.
    pub fn in_memory(dir: &Path) -> io::Result<Self> {
        let (free, _) = measure(dir)?;
        Ok(Self {
            dir: dir.to_owned(),
            reserved: free - (free / 2).min(MEMORY_USE_MAX),
        })
    }

    /// Call this before writing `bytes`.
    ///
    /// # Errors
    /// `StorageFull` if they do not fit.
    pub fn admit(&self, bytes: usize) -> io::Result<()> {
        let (free, total) = measure(&self.dir)?;
        if total == 0 || free.saturating_sub(bytes as u64) > self.reserved {
            return Ok(());
        }
        let message = format!("{} has too little free space", self.dir.display());
        Err(io::Error::new(io::ErrorKind::StorageFull, message))
    }

    /// Wraps a file so that each write is admitted.
    pub fn limit<W: Write>(&self, file: W) -> LimitedWriter<W> {
        LimitedWriter(self.clone(), file)
    }
}

/// See [`BackupSpace::limit`].
pub(crate) struct LimitedWriter<W>(BackupSpace, W);

impl<W> LimitedWriter<W> {
    pub fn into_inner(self) -> W {
        self.1
    }
}

impl<W: Write> Write for LimitedWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.admit(bytes.len())?;
        self.1.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.1.flush()
    }
}
