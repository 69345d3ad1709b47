//! Stores redb's pages with checksums, because redb verifies its own only during a repair.
//!
//! Each group of 1,024 pages follows one page with their CRC-32s. A checksum covers the database's
//! ID and the page's number, so a page of another file or position is detected too.
//!
//! A crash can separate a page from its checksum only if the page is uncommitted: redb never
//! overwrites a committed page, and syncs before it switches to a new commit. The exception is its
//! header, whose checksum is therefore in the header's own sector.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use redb::{BackendError, StorageBackend};

use crate::DatabaseFault;
use crate::fault::DatabaseHealth;

const PAGE_BYTES: usize = 4096;
const PAGE: u64 = PAGE_BYTES as u64;
const CHECKSUM_BYTES: usize = 4;
const GROUP_PAGES: u64 = PAGE / CHECKSUM_BYTES as u64;
const SECTOR_BYTES: usize = 512;
const HEADER_BYTES_MAX: usize = SECTOR_BYTES - CHECKSUM_BYTES;
/// A long flush syncs after this many bytes. One large sync would delay the syncs of the log.
const UNSYNCED_BYTES_MAX: usize = 8 << 20;

/// The file of a database.
#[derive(Debug)]
pub(crate) struct CheckedFile {
    file: File,
    id: u64,
    health: Arc<DatabaseHealth>,
    unsynced: AtomicUsize,
}

fn group_offset(page: u64) -> u64 {
    page / GROUP_PAGES * (GROUP_PAGES + 1) * PAGE
}

fn page_offset(page: u64) -> u64 {
    group_offset(page) + (1 + page % GROUP_PAGES) * PAGE
}

fn checksum_offset(page: u64) -> u64 {
    group_offset(page) + page % GROUP_PAGES * CHECKSUM_BYTES as u64
}

/// The size in bytes of the part of `length` bytes from `page` on that is in the page's group.
fn run_length(page: u64, length: usize) -> usize {
    length.min((GROUP_PAGES - page % GROUP_PAGES) as usize * PAGE_BYTES)
}

fn to_backend_error(fault: DatabaseFault) -> BackendError {
    BackendError::Other(Box::new(fault))
}

impl CheckedFile {
    pub fn new(file: File, id: u64, health: Arc<DatabaseHealth>) -> Self {
        Self {
            file,
            id,
            health,
            unsynced: AtomicUsize::new(0),
        }
    }

    fn checksum(&self, page: u64, content: &[u8]) -> [u8; CHECKSUM_BYTES] {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&self.id.to_le_bytes());
        hasher.update(&page.to_le_bytes());
        hasher.update(content);
        hasher.finalize().to_le_bytes()
    }

    fn verify(&self, page: u64, content: &[u8], stored: &[u8]) -> Result<(), DatabaseFault> {
        if self.checksum(page, content) == stored {
            return Ok(());
        }
        let offset = page_offset(page);
        let why = format!("the checksum of the page at offset {offset} does not match");
        Err(self.health.damaged(why))
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> Result<(), DatabaseFault> {
        self.file.read_exact_at(out, offset).map_err(|error| {
            self.health.damaged(match error.kind() {
                ErrorKind::UnexpectedEof => format!("it ends before the page at offset {offset}"),
                _ => format!("the page at offset {offset} cannot be read ({error})"),
            })
        })
    }

    /// Changes the file, unless the database has failed.
    fn change(&self, mut operation: impl FnMut() -> io::Result<()>) -> Result<(), DatabaseFault> {
        let health = &self.health;
        health.check()?;
        let result = match operation() {
            Err(e) if matches!(e.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
                health.owner.wait_for_space(&health.path, &mut operation)
            }
            result => result,
        };
        result.map_err(|error| health.unwritable(error))
    }

    fn first_page(&self, offset: u64, length: usize) -> Result<u64, DatabaseFault> {
        if offset == 0 || !offset.is_multiple_of(PAGE) || !length.is_multiple_of(PAGE_BYTES) {
            let why = format!("it refers to {length} bytes at {offset}, which are not whole pages");
            return Err(self.health.damaged(why));
        }
        Ok(offset / PAGE)
    }

    fn read_checked(&self, offset: u64, mut out: &mut [u8]) -> Result<(), DatabaseFault> {
        if offset == 0 && out.len() <= HEADER_BYTES_MAX {
            let mut sector = [0; SECTOR_BYTES];
            self.read_at(page_offset(0), &mut sector)?;
            let (header, stored) = sector.split_at(HEADER_BYTES_MAX);
            out.copy_from_slice(&header[..out.len()]);
            return self.verify(0, header, stored);
        }
        let mut page = self.first_page(offset, out.len())?;
        while !out.is_empty() {
            let run;
            (run, out) = out.split_at_mut(run_length(page, out.len()));
            let mut checksums = vec![0; run.len() / PAGE_BYTES * CHECKSUM_BYTES];
            self.read_at(page_offset(page), run)?;
            self.read_at(checksum_offset(page), &mut checksums)?;
            for (content, stored) in run.chunks(PAGE_BYTES).zip(checksums.chunks(CHECKSUM_BYTES)) {
                self.verify(page, content, stored)?;
                page += 1;
            }
        }
        Ok(())
    }

    fn write_checked(&self, offset: u64, mut data: &[u8]) -> Result<(), DatabaseFault> {
        if offset == 0 && data.len() <= HEADER_BYTES_MAX {
            let mut sector = data.to_vec();
            sector.resize(HEADER_BYTES_MAX, 0);
            let checksum = self.checksum(0, &sector);
            sector.extend(checksum);
            return self.change(|| self.file.write_all_at(&sector, page_offset(0)));
        }
        let mut page = self.first_page(offset, data.len())?;
        while !data.is_empty() {
            let run;
            (run, data) = data.split_at(run_length(page, data.len()));
            let pages = (page..).zip(run.chunks(PAGE_BYTES));
            let checksums = Vec::from_iter(pages.flat_map(|(page, it)| self.checksum(page, it)));
            self.change(|| {
                self.file.write_all_at(run, page_offset(page))?;
                self.file.write_all_at(&checksums, checksum_offset(page))
            })?;
            page += (run.len() / PAGE_BYTES) as u64;
            if self.unsynced.fetch_add(run.len(), Ordering::Relaxed) >= UNSYNCED_BYTES_MAX {
                self.sync()?;
            }
        }
        Ok(())
    }

    /// A failed sync is never retried, because the kernel may have dropped the pages.
    fn sync(&self) -> Result<(), DatabaseFault> {
        self.health.check()?;
        self.unsynced.store(0, Ordering::Relaxed);
        let synced = self.file.sync_data();
        synced.map_err(|error| self.health.unwritable(error))
    }
}

impl StorageBackend for CheckedFile {
    fn len(&self) -> Result<u64, BackendError> {
        let metadata = self.file.metadata();
        let metadata = metadata.map_err(|e| to_backend_error(self.health.unwritable(e)))?;
        let pages = metadata.len() / PAGE;
        Ok((pages - pages.div_ceil(GROUP_PAGES + 1)) * PAGE)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.read_checked(offset, out).map_err(to_backend_error)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let pages = len.div_ceil(PAGE);
        let size = (pages + pages.div_ceil(GROUP_PAGES)) * PAGE;
        let resized = self.change(|| self.file.set_len(size));
        resized.map_err(to_backend_error)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.sync().map_err(to_backend_error)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.write_checked(offset, data).map_err(to_backend_error)
    }
}
