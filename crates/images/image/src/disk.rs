//! Stops unpacking before it fills the disk, which also holds the node's state and logs.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::error::ArchiveViolation;

const RESERVE_MAX: u64 = 256 << 20;
/// Other programs write too, so free space is measured again after this many bytes.
const MEASURE_EVERY: u64 = 32 << 20;
const RESERVE_CHECK_EVERY: u64 = 1 << 20;

/// The free bytes in `dir`, less a reserve of 256 MiB or 5% of the disk, whichever is smaller.
///
/// # Errors
/// The file system cannot be queried.
pub fn usable_space(dir: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(dir)?;
    if disk.f_blocks == 0 {
        // The file system has no fixed size.
        return Ok(u64::MAX);
    }
    let reserve = RESERVE_MAX.min(disk.f_blocks.saturating_mul(disk.f_frsize) / 20);
    Ok(disk
        .f_bavail
        .saturating_mul(disk.f_frsize)
        .saturating_sub(reserve))
}

#[derive(Debug)]
pub(crate) struct DiskGuard {
    dir: PathBuf,
    /// Bytes that may be written before the next measurement.
    allowance: u64,
}

impl DiskGuard {
    pub(crate) fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_owned(),
            allowance: 0,
        }
    }

    /// Checks that `needed` more bytes fit, before they are written.
    pub(crate) fn take(&mut self, needed: u64) -> Result<(), ArchiveViolation> {
        if needed <= self.allowance {
            self.allowance -= needed;
            return Ok(());
        }
        let usable = usable_space(&self.dir)
            .map_err(|error| ArchiveViolation::io("cannot measure free disk space", error))?;
        let left = usable
            .checked_sub(needed)
            .ok_or(ArchiveViolation::DiskFull { needed, usable })?;
        self.allowance = left.min(MEASURE_EVERY);
        Ok(())
    }
}

/// Fails an archive once the disk is down to its reserve. A [`DiskGuard`] admits a file before it is
/// written, so archives that unpack in parallel can be admitted to the same free space.
pub(crate) struct ReserveCheck<'a, R> {
    inner: R,
    dir: &'a Path,
    unchecked: u64,
}

impl<'a, R> ReserveCheck<'a, R> {
    pub(crate) fn new(inner: R, dir: &'a Path) -> Self {
        Self {
            inner,
            dir,
            unchecked: 0,
        }
    }
}

impl<R: Read> Read for ReserveCheck<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(buffer)?;
        self.unchecked += read as u64;
        if self.unchecked >= RESERVE_CHECK_EVERY {
            self.unchecked = 0;
            if usable_space(self.dir)? == 0 {
                let (needed, usable) = (read as u64, 0);
                return Err(io::Error::other(ArchiveViolation::DiskFull {
                    needed,
                    usable,
                }));
            }
        }
        Ok(read)
    }
}
