//! Damages a database's file, and checks that no read returns a wrong or missing value.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use prism_store::{DatabaseStamp, Item, KeyRange};
use prism_store_disk::{DatabaseFault, TableLoader, TieredTable};

use crate::kit::{FENCE, NO_HISTORY, TestHome, commit, puts};

const PAGE: usize = 4096;

struct StoredDatabase {
    place: TestHome,
    path: PathBuf,
    stamp: DatabaseStamp,
    items: Vec<Item>,
    /// The file after the first flush, after the last, and after closing.
    older: Vec<u8>,
    crashed: Vec<u8>,
    closed: Vec<u8>,
}

impl StoredDatabase {
    fn new() -> Self {
        let place = TestHome::new(1 << 20);
        let tiered = place.empty_table(NO_HISTORY);
        commit(&tiered, &puts(0..600, 100));
        tiered.flush().unwrap();
        let path = place.home.databases().remove(0);
        let older = fs::read(&path).unwrap();
        commit(&tiered, &puts(500..900, 90));
        tiered.flush().unwrap();
        let pin = tiered.table().pin();
        let items = pin.range(&KeyRange::all(), usize::MAX).unwrap().items;
        let crashed = fs::read(&path).unwrap();
        tiered.close();
        Self {
            stamp: pin.unflushed().unwrap().1.unwrap(),
            closed: fs::read(&path).unwrap(),
            place,
            path,
            items,
            older,
            crashed,
        }
    }

    fn open(&self) -> Result<Arc<TieredTable>, DatabaseFault> {
        let home = &self.place.home;
        let mut loader = TableLoader::new(home, NO_HISTORY, self.stamp.revision, FENCE);
        loader.open_database(self.stamp)?;
        Ok(TieredTable::new(home.clone(), loader.finish()?))
    }

    /// Whether the content is reported as damaged. Otherwise it must read as before.
    fn is_refused(&self, content: &[u8]) -> bool {
        fs::write(&self.path, content).unwrap();
        let fault = match self.open() {
            Ok(tiered) => match tiered.table().range(&KeyRange::all(), None, usize::MAX) {
                Ok(page) => {
                    assert!(page.items == self.items);
                    return false;
                }
                Err(_) => self.place.owner.faults.lock().pop().unwrap(),
            },
            Err(fault) => fault,
        };
        assert!(matches!(&fault, DatabaseFault::Damaged { path, .. } if *path == self.path));
        true
    }
}

#[test]
fn a_flipped_bit_in_any_page_is_refused_or_harmless() {
    let stored = StoredDatabase::new();
    for file in [&stored.closed, &stored.crashed] {
        let is_used = |page: &usize| file[page * PAGE..][..PAGE].iter().any(|it| *it != 0);
        let in_pages = (0..file.len() / PAGE)
            .filter(is_used)
            .map(|n| n * PAGE + n * 7 % 200);
        let in_header = (PAGE..PAGE + 320).step_by(9);
        let refused = in_pages.chain(in_header).filter(|offset| {
            let mut damaged = file.clone();
            damaged[*offset] ^= 1 << (offset % 8);
            stored.is_refused(&damaged)
        });
        assert!(refused.count() > 50);
    }
}

#[test]
fn a_page_whose_write_was_lost_is_refused_or_harmless() {
    let stored = StoredDatabase::new();
    let pages = stored.older.len().min(stored.crashed.len()) / PAGE;
    let bytes = |page: usize| page * PAGE..(page + 1) * PAGE;
    let changed = (0..pages).filter(|n| stored.older[bytes(*n)] != stored.crashed[bytes(*n)]);
    let refused = changed.filter(|page| {
        let mut damaged = stored.crashed.clone();
        damaged[bytes(*page)].copy_from_slice(&stored.older[bytes(*page)]);
        stored.is_refused(&damaged)
    });
    assert!(refused.count() > 0);
}

#[test]
fn a_truncated_file_is_refused() {
    let stored = StoredDatabase::new();
    for length in [0, 100, PAGE, 2 * PAGE, 5 * PAGE + 1, 20 * PAGE] {
        assert!(stored.is_refused(&stored.closed[..length]), "{length}");
        assert!(stored.is_refused(&stored.crashed[..length]), "{length}");
    }
}

#[test]
fn an_older_a_foreign_and_a_missing_file_are_refused() {
    let stored = StoredDatabase::new();
    assert!(stored.is_refused(&stored.older));
    assert!(stored.is_refused(&StoredDatabase::new().closed));
    fs::remove_file(&stored.path).unwrap();
    assert!(matches!(stored.open(), Err(DatabaseFault::Damaged { .. })));
}

/// A repair would have read the damaged page and failed.
#[tokio::test]
async fn a_start_after_a_crash_leaves_the_records_to_the_scrub() {
    let stored = StoredDatabase::new();
    let mut damaged = stored.crashed.clone();
    let offset = damaged.windows(100).position(|it| it == [42; 100]);
    damaged[offset.unwrap()] ^= 1;
    fs::write(&stored.path, damaged).unwrap();
    let tiered = stored.open().unwrap();
    assert!(stored.place.owner.faults.lock().is_empty());
    tiered.scrub().await;
    assert_eq!(stored.place.owner.faults.lock().len(), 1);
}
