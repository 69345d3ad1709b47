//! Tracks and limits the resources used to unpack an archive.

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::disk::DiskGuard;
use super::error::ArchiveViolation;

/// Disk space that an entry may take beyond its content.
const ENTRY_OVERHEAD: u64 = 4096;
const METADATA_MAX: usize = 1 << 30;

/// How much an archive may contain before it is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Entries in the archive (for an image: in all layers together).
    pub entries_max: u64,
    /// Unpacked bytes (for an image: of all layers together).
    pub bytes_max: u64,
    /// How many times larger than its compressed form a stream may be.
    pub ratio_max: u64,
    /// The ratio limit applies only above this many unpacked bytes.
    pub ratio_floor_bytes: u64,
}

impl Limits {
    /// The default limits for images.
    pub const IMAGE: Self = Self::image(128 << 30);

    /// The limits for images of up to `bytes_max`: one entry per 32 KiB but at least a million, and
    /// expansion by 100 times beyond the first 64 MiB.
    pub const fn image(bytes_max: u64) -> Self {
        let entries = bytes_max / (32 << 10);
        Self {
            entries_max: if entries > 1_000_000 {
                entries
            } else {
                1_000_000
            },
            bytes_max,
            ratio_max: 100,
            ratio_floor_bytes: 64 << 20,
        }
    }

    /// The limits for snapshots. There is no ratio limit, because a sandbox may legitimately write
    /// highly compressible data and its snapshot must be restorable.
    pub const SNAPSHOT: Self = Self {
        entries_max: 200_000,
        bytes_max: 10 << 30,
        ratio_max: u64::MAX,
        ratio_floor_bytes: u64::MAX,
    };
}

impl Default for Limits {
    fn default() -> Self {
        Self::IMAGE
    }
}

/// Tracks usage against [`Limits`] while archives are unpacked.
#[derive(Debug)]
pub(crate) struct Budget {
    pub(crate) limits: Limits,
    entries: u64,
    bytes: u64,
    metadata: usize,
    disk: Option<DiskGuard>,
    /// The budget of the whole image, if this one counts a single layer.
    total: Option<Arc<Mutex<Self>>>,
}

impl Budget {
    pub(crate) fn new(limits: Limits) -> Self {
        Self {
            limits,
            entries: 0,
            bytes: 0,
            metadata: 0,
            disk: None,
            total: None,
        }
    }

    /// Creates the budget of one of several archives that share `total`.
    pub(crate) fn part_of(total: &Arc<Mutex<Self>>, dir: &Path) -> Self {
        let limits = total.lock().limits;
        Self {
            total: Some(Arc::clone(total)),
            ..Self::on_disk(limits, dir)
        }
    }

    fn with_total<T>(&self, apply: impl FnOnce(&mut Self) -> T) -> Option<T> {
        Some(apply(&mut self.total.as_ref()?.lock()))
    }

    /// Creates a budget that also rejects entries that do not fit on the file system of `dir`.
    pub(crate) fn on_disk(limits: Limits, dir: &Path) -> Self {
        Self {
            disk: Some(DiskGuard::new(dir)),
            ..Self::new(limits)
        }
    }

    /// Counts directory metadata, which stays in memory until the end of the archive.
    pub(crate) fn charge_metadata(&mut self, bytes: usize) -> Result<(), ArchiveViolation> {
        self.metadata += bytes;
        if self.metadata > METADATA_MAX {
            return Err(ArchiveViolation::TooMuchMetadata);
        }
        let in_total = self.with_total(|total| total.charge_metadata(bytes));
        in_total.unwrap_or(Ok(()))
    }

    /// Counts one entry that declares `size` bytes of content.
    pub(crate) fn charge(&mut self, size: u64) -> Result<(), ArchiveViolation> {
        self.count(1, size)?;
        match &mut self.disk {
            Some(disk) => disk.take(size.saturating_add(ENTRY_OVERHEAD)),
            None => Ok(()),
        }
    }

    /// Counts entries and their total size without claiming disk space.
    pub(crate) fn count(&mut self, entries: u64, size: u64) -> Result<(), ArchiveViolation> {
        self.entries = self.entries.saturating_add(entries);
        if self.entries > self.limits.entries_max {
            return Err(ArchiveViolation::TooManyEntries {
                max: self.limits.entries_max,
            });
        }
        self.bytes = self.bytes.saturating_add(size);
        if self.bytes > self.limits.bytes_max {
            return Err(ArchiveViolation::TooManyBytes {
                max: self.limits.bytes_max,
            });
        }
        let in_total = self.with_total(|total| total.count(entries, size));
        in_total.unwrap_or(Ok(()))
    }

    /// Bytes counted so far.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Entries counted so far.
    pub(crate) fn entries(&self) -> u64 {
        self.entries
    }

    /// The maximum length of a tar stream under the remaining budget, including headers and trailer.
    pub(crate) fn stream_max(&self) -> u64 {
        if let Some(bytes) = self.with_total(|total| total.stream_max()) {
            return bytes;
        }
        let entries_left = self.limits.entries_max - self.entries.min(self.limits.entries_max);
        let bytes_left = self.limits.bytes_max - self.bytes.min(self.limits.bytes_max);
        // Header, padding and a moderate extended header per entry; 1 MiB for the trailer.
        bytes_left
            .saturating_add(entries_left.saturating_mul(4096))
            .saturating_add(1 << 20)
    }
}
