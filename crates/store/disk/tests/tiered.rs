//! Tests when disk keys leave memory, and the life of a database's file.

use std::time::Duration;

use prism_store::{KeyRange, Revision, StoreError};
use prism_store_disk::{LoadedTable, TableLoader};

use crate::kit::{FENCE, NO_HISTORY, TestHome, cold_key, commit, puts};

fn load(place: &TestHome, keys: usize) -> LoadedTable {
    let mut loader = TableLoader::new(&place.home, NO_HISTORY, Revision(9), FENCE);
    for (key, value) in puts(0..keys, 100).puts {
        loader.load(key, Some(value), Revision(9)).unwrap();
    }
    loader.finish().unwrap()
}

#[tokio::test]
async fn a_small_store_gets_no_file() {
    let place = TestHome::new(1 << 20);
    let tiered = place.empty_table(NO_HISTORY);
    commit(&tiered, &puts(0..100, 100));
    tiered.make_room().await;
    tiered.close();
    assert!(place.home.databases().is_empty());
}

#[test]
fn flushed_keys_and_tombstones_leave_memory() {
    let place = TestHome::new(1 << 20);
    let tiered = place.empty_table(NO_HISTORY);
    commit(&tiered, &puts(0..1000, 100).put("jobs/1", "resident"));
    tiered.flush().unwrap();
    commit(&tiered, &puts(0..1, 5).delete(cold_key(1)));
    tiered.flush().unwrap();
    let table = tiered.table();
    assert!(table.pin().unflushed().unwrap().0.is_empty());
    assert_eq!((table.backlog_bytes(), table.status(true).keys), (0, 1000));
}

#[tokio::test]
async fn a_commit_waits_while_the_backlog_is_over_its_limit() {
    let place = TestHome::new(1 << 10);
    let tiered = place.empty_table(NO_HISTORY);
    commit(&tiered, &puts(0..100, 100));
    let mut room = Box::pin(tiered.make_room());
    {
        let _stalled = place.owner.log.lock();
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(room.as_mut().poll(&mut context).is_pending());
    }
    room.await;
    let drained = async {
        while tiered.is_behind() {
            tiered.make_room().await;
        }
    };
    let drained = tokio::time::timeout(Duration::from_secs(60), drained);
    drained.await.unwrap();
}

#[test]
fn a_pin_of_a_replaced_table_fails() {
    let place = TestHome::new(4 << 10);
    let tiered = place.empty_table(NO_HISTORY);
    for _ in 0..9 {
        commit(&tiered, &puts(0..10, 1));
    }
    tiered.flush().unwrap();
    let old = tiered.table().pin();
    tiered.replace(load(&place, 500)).remove();
    let read = old.get(cold_key(1).as_bytes());
    assert!(matches!(read, Err(StoreError::Compacted { .. })));
    // Dropping it must not release the new table's pin of the same revision.
    let new = tiered.table().pin();
    drop(old);
    commit(&tiered, &puts(0..600, 1));
    assert_eq!(new.range(&KeyRange::all(), 1000).unwrap().items.len(), 500);
    assert_eq!(place.home.databases().len(), 1);
    assert!(place.owner.faults.lock().is_empty());
}

#[test]
fn a_loaded_table_that_is_never_used_leaves_no_file() {
    let place = TestHome::new(4 << 10);
    let loaded = load(&place, 500);
    assert!(loaded.has_new_database());
    drop(loaded);
    assert!(place.home.databases().is_empty());
}

#[test]
fn large_values_are_read_in_bounded_pages() {
    let place = TestHome::new(4 << 10);
    let tiered = place.empty_table(NO_HISTORY);
    // Larger than one group of checksums.
    let batch = puts(0..3, 5 << 20);
    commit(&tiered, &batch);
    tiered.flush().unwrap();
    let pin = tiered.table().pin();
    let page = pin.range_within(&KeyRange::all(), 100, 1 << 20).unwrap();
    assert_eq!((page.items.len(), page.more), (1, true));
    assert!(page.items[0].value == batch.puts[0].1);
}
