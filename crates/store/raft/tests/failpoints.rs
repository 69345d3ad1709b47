//! Kills a process at each write of the database and of a rebuild, and fails each with a disk error.

use std::fs;
use std::path::Path;
use std::process::Command;

use prism_failpoints::{FAULTS_ENV, POINTS};
use prism_raft::open;
use prism_store::Store;

use crate::damage::copy;
use crate::disk_keys::{
    config_without_database, create_store, database, fill, items, small_config,
};
use crate::rebuild::filled_cluster;
use crate::servers::wait_until;

const DIR: &str = "PRISM_RAFT_FAILPOINT_DIR";
const ACTIONS: [&str; 2] = ["kill", "eio"];

/// Opens the store, writes to it if it leads, and reports each acknowledged commit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn child_with_a_fault() {
    let Ok(dir) = std::env::var(DIR) else { return };
    prism_failpoints::arm().unwrap();
    let store = open(small_config(Path::new(&dir))).await.unwrap();
    if !store.is_rebuilding() {
        let fence = store.lead().await.unwrap().fence;
        for n in 1000..1200 {
            fill(&store, fence, n..n + 1).await;
            println!("\nack cold/{n:05}");
        }
    }
    store.close().await;
}

/// Returns the keys that the child acknowledged before it failed.
fn run_with_fault(dir: &Path, fault: &str) -> Vec<String> {
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "--nocapture", "failpoints::child_with_a_fault"])
        .env(DIR, dir)
        .env(FAULTS_ENV, fault)
        .output()
        .unwrap();
    assert!(!output.status.success(), "{fault} was not reached");
    let stdout = String::from_utf8(output.stdout).unwrap();
    let acknowledged = stdout.lines().filter_map(|it| it.strip_prefix("ack "));
    acknowledged.map(str::to_owned).collect()
}

fn faults(prefix: &str) -> impl Iterator<Item = String> {
    let points = POINTS.iter().filter(move |it| it.name.starts_with(prefix));
    points.flat_map(|point| ACTIONS.map(|action| format!("{}={action}", point.name)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_flush_loses_nothing_acknowledged() {
    for fault in faults("database.").filter(|it| !it.contains("remove")) {
        // The ninth flush comes after a snapshot that names the database.
        let hit = if fault.contains("create") { 1 } else { 9 };
        let dir = tempfile::tempdir().unwrap();
        let acknowledged = run_with_fault(dir.path(), &format!("{fault}@{hit}"));
        assert!(!acknowledged.is_empty(), "{fault}");
        let store = open(small_config(dir.path())).await.unwrap();
        for key in acknowledged {
            let found = store.get(key.as_bytes(), None).await.unwrap();
            assert!(found.is_some(), "{fault} lost {key}");
        }
        store.close().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_conversion_is_repeated() {
    let origin = tempfile::tempdir().unwrap();
    let expected = create_store(config_without_database(origin.path())).await;
    fs::write(origin.path().join("records-0.db"), "an earlier attempt").unwrap();
    for fault in faults("database.").chain(faults("raft.snapshot.")) {
        let dir = tempfile::tempdir().unwrap();
        copy(origin.path(), dir.path());
        assert!(run_with_fault(dir.path(), &fault).is_empty(), "{fault}");
        let store = open(small_config(dir.path())).await.unwrap();
        assert!(items(&store).await == expected, "{fault}");
        store.close().await;
        fs::remove_file(database(dir.path()).unwrap()).unwrap();
        assert_eq!(database(dir.path()), None, "{fault} left a file");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_rebuild_continues() {
    let (servers, _, expected) = filled_cluster(3).await;
    let dir = servers.dir.path().join("1");
    let later_moves = [2, 3].map(|hit| format!("raft.rebuild.before_move=kill@{hit}"));
    for fault in faults("raft.rebuild.").chain(later_moves) {
        servers.stop(1).await;
        fs::remove_file(database(&dir).unwrap()).unwrap();
        run_with_fault(&dir, &fault);
        let rebuilt = servers.start(1).await;
        wait_until(&fault, || !rebuilt.is_rebuilding()).await;
        assert!(items(&rebuilt).await == expected, "{fault}");
    }
    servers.stop_all().await;
}
