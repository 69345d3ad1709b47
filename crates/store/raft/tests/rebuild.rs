//! Tests that servers receive a database from the leader: new ones, and those with a damaged one.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::impls::Vote;
use prism_raft::internals::{Candidacy, LeaderId, LogId, RaftRequest, RaftResponse};
use prism_raft::{RaftStore, open_offline};
use prism_store::{Batch, Item, Store};

use crate::disk_keys::{database, fill, items, shrink, snapshot_version};
use crate::servers::{TestCluster, wait_for_leader, wait_until};

fn cluster() -> TestCluster {
    TestCluster {
        configure: |config| {
            shrink(config);
            config.on_damage = |damage| assert!(damage.can_rebuild);
        },
        ..TestCluster::new()
    }
}

fn dir_of(servers: &TestCluster, server: u64) -> PathBuf {
    servers.dir.path().join(server.to_string())
}

async fn wait_for_state(store: &RaftStore, leader: &RaftStore) {
    let revision = leader.status().revision;
    let has_state = || store.status().revision >= revision && !store.is_rebuilding();
    wait_until("the state", has_state).await;
}

/// Servers whose snapshots name a database, and their content.
pub async fn filled_cluster(size: u64) -> (TestCluster, Vec<Arc<RaftStore>>, Vec<Item>) {
    let servers = cluster();
    let leader = servers.start(1).await;
    leader.readdress(1, "at-1").await.unwrap();
    let fence = leader.lead().await.unwrap().fence;
    fill(&leader, fence, 0..200).await;
    let mut stores = vec![leader.clone()];
    for server in 2..=size {
        stores.push(servers.join(&leader, server).await);
    }
    fill(&leader, fence, 200..240).await;
    for store in &stores {
        wait_for_state(store, &leader).await;
    }
    (servers, stores, items(&leader).await)
}

async fn stop_and_remove_database(servers: &TestCluster, server: u64) {
    servers.stop(server).await;
    fs::remove_file(database(&dir_of(servers, server)).unwrap()).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_server_gets_a_database_that_survives_its_restart() {
    let (servers, stores, expected) = filled_cluster(3).await;
    assert!(items(&stores[2]).await == expected);
    servers.stop(3).await;
    assert_eq!(snapshot_version(&dir_of(&servers, 3)), Some(2));
    let restarted = servers.start(3).await;
    wait_for_state(&restarted, &stores[0]).await;
    assert!(items(&restarted).await == expected);
    servers.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_missed_a_snapshot_catches_up_from_the_log() {
    let (servers, stores, _) = filled_cluster(3).await;
    servers.stop(3).await;
    let before = database(&dir_of(&servers, 3));
    fill(&stores[0], stores[0].status().fence, 240..340).await;
    let restarted = servers.start(3).await;
    wait_for_state(&restarted, &stores[0]).await;
    assert_eq!(database(&dir_of(&servers, 3)), before);
    servers.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_without_its_database_is_rebuilt() {
    let (servers, stores, expected) = filled_cluster(3).await;
    stop_and_remove_database(&servers, 3).await;
    let rebuilt = servers.start(3).await;
    wait_for_state(&rebuilt, &stores[0]).await;
    assert!(items(&rebuilt).await == expected);
    assert!(!dir_of(&servers, 3).join("damaged").exists());
    servers.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_of_two_servers_is_rebuilt_from_the_other() {
    let (servers, stores, expected) = filled_cluster(2).await;
    stop_and_remove_database(&servers, 1).await;
    let rebuilt = servers.start(1).await;
    let (leader, _leadership) = wait_for_leader(&stores[1..]).await;
    wait_for_state(&rebuilt, &leader).await;
    assert!(items(&rebuilt).await == expected);
    servers.stop_all().await;
}

fn damage_one_value(dir: &Path) {
    let file = database(dir).unwrap();
    let mut bytes = fs::read(&file).unwrap();
    let copies = bytes
        .windows(1000)
        .enumerate()
        .filter(|it| it.1 == [42; 1000]);
    for offset in Vec::from_iter(copies.map(|it| it.0)) {
        bytes[offset] ^= 1;
    }
    fs::write(&file, bytes).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_with_a_damaged_database_is_not_recovered() {
    let (servers, _, _) = filled_cluster(3).await;
    servers.stop_all().await;
    let dir = dir_of(&servers, 3);
    damage_one_value(&dir);
    let stopped = open_offline(&dir, 3).await.unwrap();
    let refusal = stopped.recover(Batch::new()).await.unwrap_err();
    assert!(refusal.to_string().contains("is damaged"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_that_a_running_server_finds_is_repaired_by_its_next_start() {
    let (servers, stores, expected) = filled_cluster(3).await;
    servers.stop(3).await;
    let dir = dir_of(&servers, 3);
    damage_one_value(&dir);
    let damaged = servers.start(3).await;
    wait_until("the scrub", || dir.join("damage").exists()).await;
    assert!(damaged.get(b"cold/00042", None).await.is_err());
    servers.stop(3).await;
    let rebuilt = servers.start(3).await;
    wait_for_state(&rebuilt, &stores[0]).await;
    assert!(items(&rebuilt).await == expected);
    servers.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_emptied_server_votes_only_for_a_log_as_new_as_its_old_one() {
    let (servers, _, _) = filled_cluster(3).await;
    for server in 1..=3 {
        servers.stop(server).await;
    }
    let dir = dir_of(&servers, 3);
    let stopped = open_offline(&dir, 3).await.unwrap();
    let (term, last) = (stopped.term(), stopped.last());
    stopped.close().await;
    let vote = fs::read(dir.join("vote")).unwrap();
    fs::remove_file(database(&dir).unwrap()).unwrap();
    let emptied = servers.start(3).await;
    assert_eq!(fs::read(dir.join("vote")).unwrap(), vote);
    for (index, is_granted) in [(last - 1, false), (last, true)] {
        let leader_id = LeaderId { term, node_id: 1 };
        let request = Candidacy {
            vote: Vote::new(term + 1, 2),
            last_log_id: Some(LogId { leader_id, index }),
            is_transfer: true,
        };
        let response = emptied.answer(RaftRequest::Vote(request)).await;
        assert!(matches!(response, RaftResponse::Vote(it) if it.vote_granted == is_granted));
    }
    servers.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vote_in_a_later_term_does_not_make_a_log_look_newer() {
    let (servers, _, _) = filled_cluster(3).await;
    for server in 1..=3 {
        servers.stop(server).await;
    }
    let dir = dir_of(&servers, 3);
    let stopped = open_offline(&dir, 3).await.unwrap();
    let (term, last_term, index) = (stopped.term(), stopped.last_term(), stopped.last());
    stopped.close().await;
    let leader_id = LeaderId { term, node_id: 2 };
    let request = Candidacy {
        vote: Vote::new(term + 1, 2),
        last_log_id: Some(LogId { leader_id, index }),
        is_transfer: true,
    };
    servers
        .start(3)
        .await
        .answer(RaftRequest::Vote(request))
        .await;
    servers.stop(3).await;
    let stopped = open_offline(&dir, 3).await.unwrap();
    assert!(stopped.term() > term);
    assert_eq!(stopped.last_term(), last_term);
    stopped.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_emptied_founder_neither_starts_a_cluster_nor_recovers_one() {
    let (servers, _, _) = filled_cluster(3).await;
    servers.stop(2).await;
    servers.stop(3).await;
    stop_and_remove_database(&servers, 1).await;
    let emptied = servers.start(1).await;
    assert!(emptied.is_rebuilding() && !emptied.status().leader);
    servers.stop(1).await;
    let stopped = open_offline(&dir_of(&servers, 1), 1).await.unwrap();
    assert!(stopped.check_has_state().is_err());
    assert!(stopped.recover(Batch::new()).await.is_err());
}
