//! Tests disk keys on one server: the conformance suite, restarts and the migration of old directories.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use prism_raft::{Config, DiskLimits, OpenError, RaftStore, open, open_offline};
use prism_store::{Batch, HistoryLimits, Item, KeyRange, Store};
use prism_store_kit::PrefixedStore;
use prism_store_kit::conformance::{CASES, WINDOW};
use prism_types::Fence;

use crate::servers::wait_until;

/// Makes a few kilobytes enough for flushes and snapshots.
pub fn shrink(config: &mut Config) {
    config.window.revisions = 3;
    config.disk_limits = DiskLimits {
        flush_bytes: 8 << 10,
        backlog_bytes: 16 << 10,
        cache_bytes: 64 << 10,
    };
    config.segment_bytes = 8 << 10;
    config.log_bytes = 32 << 10;
}

pub fn small_config(dir: &Path) -> Config {
    let mut config = Config::new(dir);
    shrink(&mut config);
    config
}

/// The database in a store's directory.
pub fn database(dir: &Path) -> Option<PathBuf> {
    let mut files = fs::read_dir(dir).unwrap().map(|it| it.unwrap().path());
    files.find(|path| path.extension().is_some_and(|it| it == "db"))
}

pub fn snapshot_version(dir: &Path) -> Option<u8> {
    fs::read(dir.join("snapshot")).ok().map(|bytes| bytes[8])
}

/// Commits that add, overwrite and remove keys, and take about 1 KiB of the log each.
pub async fn fill(store: &RaftStore, fence: Fence, commits: std::ops::Range<usize>) {
    for n in commits {
        let batch = Batch::new()
            .put(format!("cold/{n:05}"), vec![n as u8; 1000])
            .put("cold/total", n.to_string())
            .put(format!("events/{n:05}"), "event")
            .delete(format!("events/{:05}", n.wrapping_sub(30)))
            .put(format!("jobs/{}", n % 5), n.to_string());
        store.commit(fence, batch).await.unwrap();
    }
}

pub async fn items(store: &RaftStore) -> Vec<Item> {
    let page = store.range(KeyRange::all(), None, usize::MAX).await;
    page.unwrap().items
}

/// Creates a store with a snapshot, and returns its content.
pub async fn create_store(config: Config) -> Vec<Item> {
    let (dir, store) = (config.dir.clone(), open(config).await.unwrap());
    fill(&store, store.lead().await.unwrap().fence, 0..200).await;
    wait_until("a snapshot", || snapshot_version(&dir).is_some()).await;
    let content = items(&store).await;
    store.close().await;
    content
}

/// A configuration that writes what releases without a database wrote.
pub fn config_without_database(dir: &Path) -> Config {
    let mut config = small_config(dir);
    config.disk_limits = DiskLimits::default();
    config
}

async fn run_cases(window: HistoryLimits, is_wanted: impl Fn(&str) -> bool) {
    for case in CASES.iter().filter(|case| is_wanted(case.name)) {
        let dir = tempfile::tempdir().unwrap();
        let mut config = Config::new(dir.path());
        config.window = window;
        config.disk_limits.flush_bytes = 1;
        // Without history, each commit waits for its flush, so that reads go to the database.
        config.disk_limits.backlog_bytes = window.bytes;
        let store = open(config).await.unwrap();
        let prefixed = PrefixedStore::new(store.clone(), "cold/");
        case.run(Arc::new(prefixed)).await;
        store.close().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disk_keys_pass_the_suite() {
    // A pin shows the prefix, and the prefix counts towards the length of a key.
    let is_wanted = |name: &str| !name.contains("pinned") && !name.contains("oversized");
    run_cases(WINDOW, is_wanted).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disk_keys_pass_the_cases_that_need_no_history_without_any() {
    let cases = [
        "a_new_leadership_fences_the_older_one",
        "the_last_racing_leader_fences_the_others",
        "a_batch_is_one_revision",
        "a_range_is_ordered_and_paged",
        "concurrent_commits_take_one_revision_each",
    ];
    let (revisions, bytes) = (0, 0);
    let window = HistoryLimits { revisions, bytes };
    run_cases(window, |name| cases.contains(&name)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_leaves_out_the_keys_of_the_database() {
    let dir = tempfile::tempdir().unwrap();
    let expected = create_store(small_config(dir.path())).await;
    assert_eq!(snapshot_version(dir.path()), Some(2));
    assert!(fs::metadata(dir.path().join("snapshot")).unwrap().len() < 64 << 10);
    let store = open(small_config(dir.path())).await.unwrap();
    assert!(items(&store).await == expected);
    store.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_store_shows_its_disk_keys() {
    let dir = tempfile::tempdir().unwrap();
    let expected = create_store(small_config(dir.path())).await;
    let stopped = open_offline(dir.path(), 1).await.unwrap();
    assert!(stopped.items("").unwrap() == expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_with_every_key_is_converted() {
    let dir = tempfile::tempdir().unwrap();
    let expected = create_store(config_without_database(dir.path())).await;
    assert_eq!(snapshot_version(dir.path()), Some(1));
    assert_eq!(database(dir.path()), None);
    let store = open(small_config(dir.path())).await.unwrap();
    assert_eq!(snapshot_version(dir.path()), Some(2));
    assert!(items(&store).await == expected);
    store.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_server_refuses_a_missing_database() {
    let dir = tempfile::tempdir().unwrap();
    create_store(small_config(dir.path())).await;
    let file = database(dir.path()).unwrap();
    fs::remove_file(&file).unwrap();
    let error = open(small_config(dir.path())).await.unwrap_err();
    assert!(matches!(error, OpenError::Database { path, .. } if path == file));
    assert_eq!(snapshot_version(dir.path()), Some(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_server_refuses_a_database_that_is_ahead_of_its_log() {
    let (dir, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    create_store(small_config(dir.path())).await;
    crate::damage::copy(dir.path(), copy.path());
    create_store(small_config(dir.path())).await;
    let (newer, older) = (database(dir.path()), database(copy.path()));
    fs::copy(newer.unwrap(), older.unwrap()).unwrap();
    let error = open(small_config(copy.path())).await.unwrap_err();
    assert!(matches!(error, OpenError::Database { .. }), "{error}");
}
