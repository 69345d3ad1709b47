//! Tests servers that return with an older copy of their directory.

use std::path::Path;
use std::sync::Arc;

use openraft::impls::Vote;
use openraft::raft::AppendEntriesRequest;
use prism_raft::RaftStore;
use prism_raft::internals::{Candidacy, LeaderId, LogId, RaftRequest, RaftResponse};
use prism_store::{Batch, Store};

use crate::servers::{
    TestCluster, has_key, put, wait_for_convergence, wait_for_leader, wait_until,
};

/// Enough to make the leader compact a log of 64 KiB several times.
const LOG_FILLING_WRITES: usize = 200;

fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir(to).unwrap();
    let mut entries = Vec::from_iter(std::fs::read_dir(from).unwrap().map(Result::unwrap));
    // The server may still be writing, and `tail` must not be newer than the log.
    entries.sort_by_key(|entry| entry.path().is_dir());
    for entry in entries {
        match entry.path().is_dir() {
            true => copy_dir(&entry.path(), &to.join(entry.file_name())),
            false => _ = std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap(),
        }
    }
}

/// Copies the directory of an idle server.
fn take_snapshot(servers: &TestCluster, server: u64) {
    let root = servers.dir.path();
    copy_dir(&root.join(server.to_string()), &root.join("snapshot"));
}

async fn stop_and_revert(servers: &TestCluster, server: u64) {
    servers.stop(server).await;
    let root = servers.dir.path();
    std::fs::remove_dir_all(root.join(server.to_string())).unwrap();
    std::fs::rename(root.join("snapshot"), root.join(server.to_string())).unwrap();
}

/// Three servers that have the key `late`, and a snapshot of one from before that key.
async fn cluster_with_snapshot_of(server: u64) -> (TestCluster, Vec<Arc<RaftStore>>) {
    let servers = TestCluster::new();
    let (stores, leadership) = servers.three().await;
    put(&stores[0], leadership.fence, "early").await.unwrap();
    wait_for_convergence(&stores).await;
    take_snapshot(&servers, server);
    put(&stores[0], leadership.fence, "late").await.unwrap();
    wait_for_convergence(&stores).await;
    (servers, stores)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reverted_follower_catches_up() {
    let (servers, mut stores) = cluster_with_snapshot_of(3).await;
    stop_and_revert(&servers, 3).await;
    stores[2] = servers.start(3).await;
    wait_for_convergence(&stores).await;
    assert!(has_key(&stores[2], "late").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reverted_leader_does_not_resume_its_term() {
    let (servers, _) = cluster_with_snapshot_of(1).await;
    for server in [2, 3] {
        servers.stop(server).await;
    }
    stop_and_revert(&servers, 1).await;
    let mut stores = Vec::new();
    for server in 1..=3 {
        stores.push(servers.start(server).await);
    }
    let (leader, _) = wait_for_leader(&stores).await;
    assert!(has_key(&leader, "late").await);
}

/// Stopped servers, of which only the first has the key `late`: the second has lost it, and the
/// third was down.
async fn stopped_with_one_copy() -> TestCluster {
    let servers = TestCluster::new();
    let (stores, leadership) = servers.three().await;
    // A server that has this write also has the final membership, without which 2 and 3 need 1.
    put(&stores[0], leadership.fence, "early").await.unwrap();
    wait_for_convergence(&stores).await;
    servers.stop(3).await;
    take_snapshot(&servers, 2);
    for key in ["late", "later", "latest"] {
        put(&stores[0], leadership.fence, key).await.unwrap();
    }
    servers.stop(1).await;
    stop_and_revert(&servers, 2).await;
    servers
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_server_refuses_a_candidate_that_is_behind_a_reachable_voter() {
    let servers = stopped_with_one_copy().await;
    let dir = servers.dir.path().join("2");
    let last = prism_raft::open_offline(&dir, 2).await.unwrap();
    let leader_id = LeaderId {
        term: last.term(),
        node_id: 1,
    };
    // As new as the reverted log, which is all that Raft asks for.
    let index = last.last();
    last.close().await;
    let (_holder, reverted) = (servers.start(1).await, servers.start(2).await);
    let request = Candidacy {
        vote: Vote::new(leader_id.term + 1, 3),
        last_log_id: Some(LogId { leader_id, index }),
        is_transfer: true,
    };
    let response = reverted.answer(RaftRequest::Vote(request)).await;
    assert!(matches!(response, RaftResponse::Vote(it) if !it.vote_granted));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_with_the_only_copy_of_a_write_refuses_a_leader_without_it() {
    let servers = stopped_with_one_copy().await;
    let stale = [servers.start(2).await, servers.start(3).await];
    let (leader, _leadership) = wait_for_leader(&stale).await;
    let holder = servers.start(1).await;
    let is_reported = || {
        leader
            .peer_error("at-1")
            .is_some_and(|it| it.contains("snapshot"))
    };
    wait_until("the refusal", is_reported).await;
    assert!(has_key(&holder, "late").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_with_the_only_copy_of_a_write_refuses_a_snapshot_without_it() {
    let mut servers = stopped_with_one_copy().await;
    servers.log_bytes = 64 << 10;
    let stale = [servers.start(2).await, servers.start(3).await];
    let (leader, leadership) = wait_for_leader(&stale).await;
    for _ in 0..LOG_FILLING_WRITES {
        let batch = Batch::new().put("filler", vec![0; 4 << 10]);
        leader.commit(leadership.fence, batch).await.unwrap();
    }
    let holder = servers.start(1).await;
    let is_reported = || {
        leader
            .peer_error("at-1")
            .is_some_and(|it| it.contains("old disk snapshot"))
    };
    wait_until("the refusal", is_reported).await;
    assert!(has_key(&holder, "late").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_votes_only_for_a_candidate_with_every_entry_known_to_be_committed() {
    let servers = TestCluster::new();
    let store = servers.start(2).await;
    let entry = |index| {
        let leader_id = LeaderId {
            term: 1,
            node_id: 1,
        };
        Some(LogId { leader_id, index })
    };
    let heartbeat = AppendEntriesRequest {
        vote: Vote::new_committed(1, 1),
        prev_log_id: entry(9),
        entries: Vec::new(),
        leader_commit: entry(9),
    };
    store.answer(RaftRequest::Append(heartbeat)).await;
    servers.stop(2).await;
    let store = servers.start(2).await;
    let is_granted = async |last| {
        let request = Candidacy {
            vote: Vote::new(2, 3),
            last_log_id: entry(last),
            // Skips the wait for the leader's lease.
            is_transfer: true,
        };
        let response = store.answer(RaftRequest::Vote(request)).await;
        matches!(response, RaftResponse::Vote(it) if it.vote_granted)
    };
    assert!(!is_granted(8).await);
    assert!(is_granted(9).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_knows_why_a_server_is_unreachable() {
    let servers = TestCluster::new();
    let (stores, _leadership) = servers.three().await;
    servers.net.isolate(3);
    let error = || stores.iter().take(2).find_map(|it| it.peer_error("at-3"));
    wait_until("the cause", || error().as_deref() == Some("cut off")).await;
}
