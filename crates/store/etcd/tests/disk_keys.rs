//! Tests that disk keys move into a local database, which is only a cache of etcd.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use prism_etcd::{Config, EtcdStore, OpenError, open};
use prism_store::{Batch, Item, KeyRange, Store, StoreError};
use prism_store_disk::DiskLimits;
use prism_store_kit::conformance;
use prism_test_kit::long;

use crate::kit::proxy::{DROP_RESPONSES, OPEN, Proxy};
use crate::kit::{Etcd, lead, wait_until, with_timeout};

/// The most records that the leader cools in one commit.
const RECORDS: usize = 1024;
const KEYS_PER_RECORD: usize = 8;

fn config(etcd: &Etcd, prefix: &str, dir: &Path) -> Config {
    Config {
        database_dir: Some(dir.join("cache")),
        disk_limits: DiskLimits {
            flush_bytes: 64 << 10,
            backlog_bytes: 1 << 20,
            cache_bytes: 64 << 10,
        },
        ..etcd.config(prefix)
    }
}

fn databases(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir.join("cache")).unwrap();
    Vec::from_iter(entries.map(|entry| entry.unwrap().path()))
}

/// Like a batch that cools records, it has more keys and bytes than one transaction takes.
/// It also removes the previous round's first records.
fn cooling(round: usize) -> Batch {
    let key = |record: usize, part: usize| format!("cold/{part}/{record:016x}");
    let mut batch = Batch::new().put("resident", round.to_string());
    for record in round * RECORDS..(round + 1) * RECORDS {
        batch = batch.delete(format!("jobs/{record:016x}"));
        for part in 0..KEYS_PER_RECORD {
            let size = if part == 0 { 1500 } else { 8 };
            batch = batch.put(key(record, part), vec![record as u8; size]);
        }
        if round > 0 && record % RECORDS < 24 {
            batch = batch.delete(key(record - RECORDS, 0));
        }
    }
    batch
}

async fn commit_rounds(store: &EtcdStore, rounds: std::ops::Range<usize>) {
    let fence = lead(store).await.fence;
    for round in rounds {
        store.commit(fence, cooling(round)).await.unwrap();
    }
}

/// Reads everything, once the store has caught up with etcd.
async fn read_all(store: &EtcdStore) -> Result<Vec<Item>, StoreError> {
    let read = async {
        loop {
            match store.range(KeyRange::all(), None, usize::MAX).await {
                Err(StoreError::Unavailable { .. }) => {}
                other => return other.map(|page| page.items),
            }
        }
    };
    with_timeout(read).await
}

async fn items(store: &EtcdStore) -> Vec<Item> {
    read_all(store).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[long]
async fn a_store_with_a_database_passes_the_suite() {
    let (etcd, dir) = (Etcd::start(&[]), tempfile::tempdir().unwrap());
    let fresh = async |name| open(config(&etcd, name, &dir.path().join(name))).await;
    conformance::all(async |name| fresh(name).await.unwrap() as Arc<dyn Store>).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cooling_batches_reach_the_databases_of_the_leader_and_its_followers() {
    let etcd = Etcd::start(&[]);
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let leader = open(config(&etcd, "p", dirs[0].path())).await.unwrap();
    let follower = open(config(&etcd, "p", dirs[1].path())).await.unwrap();
    commit_rounds(&leader, 0..3).await;
    let expected = items(&*etcd.open("p").await).await;
    assert_eq!(expected.len(), 3 * RECORDS * KEYS_PER_RECORD - 2 * 24 + 1);
    for (store, dir) in [&leader, &follower].into_iter().zip(&dirs) {
        wait_until("it flushed", async || databases(dir.path()).len() == 1).await;
        assert!(items(store).await == expected);
        store.close().await;
        assert!(databases(dir.path()).is_empty());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_database_stops_the_store_and_is_rebuilt_from_etcd() {
    let (etcd, dir) = (Etcd::start(&[]), tempfile::tempdir().unwrap());
    let writer = etcd.open("p").await;
    commit_rounds(&writer, 0..1).await;
    let store = open(config(&etcd, "p", dir.path())).await.unwrap();
    let [file] = databases(dir.path()).try_into().unwrap();
    std::fs::write(&file, "damaged").unwrap();
    let error = read_all(&store).await.map(|all| all.len()).unwrap_err();
    assert!(
        error.to_string().contains(file.to_str().unwrap()),
        "{error}"
    );
    wait_until("it stopped", async || store.running().is_err()).await;
    drop(store);
    let store = open(config(&etcd, "p", dir.path())).await.unwrap();
    assert!(!file.exists() && items(&store).await == items(&writer).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_missed_compacted_history_replaces_its_database() {
    let (etcd, dir) = (Etcd::start(&[]), tempfile::tempdir().unwrap());
    let leader = etcd.open("p").await;
    commit_rounds(&leader, 0..1).await;
    let proxy = Proxy::to(&etcd.url).await;
    let mut settings = config(&etcd, "p", dir.path());
    settings.endpoints = vec![proxy.url.clone()];
    let follower = open(settings).await.unwrap();
    let [old] = databases(dir.path()).try_into().unwrap();
    proxy.set(DROP_RESPONSES);
    commit_rounds(&leader, 1..2).await;
    etcd.ctl(&["compact", &etcd.revision("/p/head")]);
    proxy.set(OPEN);
    wait_until("it reloaded", async || !old.exists()).await;
    assert!(items(&follower).await == items(&leader).await);
    assert_eq!(databases(dir.path()).len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_that_cannot_be_created_is_reported() {
    let (etcd, dir) = (Etcd::start(&[]), tempfile::tempdir().unwrap());
    std::fs::write(dir.path().join("cache"), "").unwrap();
    let opened = open(config(&etcd, "p", dir.path())).await;
    assert!(matches!(opened, Err(OpenError::Database(_))), "{opened:?}");
}
