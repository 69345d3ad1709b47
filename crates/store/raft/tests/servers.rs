//! Tests a multi-server cluster in one process, including network partitions.

use std::sync::Arc;
use std::time::Duration;

use prism_raft::{Config, RaftStore, open};
use prism_raft_kit::Net;
use prism_store::{Batch, Leadership, Store, StoreError};
use prism_types::Fence;
use tokio::task::JoinHandle;

const TIMEOUT: Duration = Duration::from_secs(30);

pub struct TestCluster {
    pub net: Arc<Net>,
    pub dir: tempfile::TempDir,
    pub log_bytes: u64,
    pub configure: fn(&mut Config),
}

impl TestCluster {
    pub fn new() -> Self {
        Self {
            net: Arc::default(),
            dir: tempfile::tempdir().unwrap(),
            log_bytes: 64 << 20,
            configure: |_| {},
        }
    }

    pub async fn start(&self, server: u64) -> Arc<RaftStore> {
        let mut config = Config::new(self.dir.path().join(server.to_string()));
        config.server = server;
        config.bootstrap = server == 1;
        config.log_bytes = self.log_bytes;
        config.segment_bytes = self.log_bytes / 4;
        config.dial = Some(self.net.dial(server));
        (self.configure)(&mut config);
        let store = open(config).await.unwrap();
        self.net.register(server, &store);
        store
    }

    pub async fn stop(&self, server: u64) {
        let store = self.net.stores.lock().unwrap().remove(&server).unwrap();
        store.close().await;
        self.net.end_streams_to(server).await;
    }

    /// Stops all servers. One that writes a snapshot into a removed directory would end the process.
    pub async fn stop_all(&self) {
        let running = Vec::from_iter(self.net.stores.lock().unwrap().keys().copied());
        for server in running {
            self.stop(server).await;
        }
    }

    pub async fn join(&self, leader: &RaftStore, server: u64) -> Arc<RaftStore> {
        let store = self.start(server).await;
        leader.add(server, &format!("at-{server}")).await.unwrap();
        let status = leader.status();
        wait_until("it to learn", || store.status().revision >= status.revision).await;
        leader.promote(server).await.unwrap();
        store
    }

    pub async fn three(&self) -> (Vec<Arc<RaftStore>>, Leadership) {
        let one = self.start(1).await;
        one.readdress(1, "at-1").await.unwrap();
        let leadership = one.lead().await.unwrap();
        put(&one, leadership.fence, "first").await.unwrap();
        let two = self.join(&one, 2).await;
        let three = self.join(&one, 3).await;
        (vec![one, two, three], leadership)
    }
}

pub async fn put(store: &RaftStore, fence: Fence, key: &str) -> Result<(), StoreError> {
    store
        .commit(fence, Batch::new().put(key.to_owned(), "x"))
        .await
        .map(drop)
}

pub async fn has_key(store: &RaftStore, key: &str) -> bool {
    store.get(key.as_bytes(), None).await.unwrap().is_some()
}

#[track_caller]
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) -> impl Future<Output = ()> {
    let what = what.to_owned();
    async move {
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        while !condition() {
            assert!(tokio::time::Instant::now() < deadline, "waited for {what}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

/// Waits for one of `stores` to become the leader and returns it with its leadership.
pub async fn wait_for_leader(stores: &[Arc<RaftStore>]) -> (Arc<RaftStore>, Leadership) {
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    let mut last_error = None;
    loop {
        for store in stores {
            if store.raft_status().borrow().leading {
                match store.lead().await {
                    Ok(leadership) => return (store.clone(), leadership),
                    Err(e) => last_error = Some(e),
                }
            }
        }
        let statuses: Vec<_> = stores
            .iter()
            .map(|s| s.raft_status().borrow().clone())
            .collect();
        assert!(
            tokio::time::Instant::now() < deadline,
            "nobody leads: {statuses:?} {last_error:?}"
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

pub async fn wait_for_convergence(stores: &[Arc<RaftStore>]) {
    let state = |s: &Arc<RaftStore>| (s.status().revision, s.status().fence, s.status().keys);
    wait_until("all to be equal", || {
        stores.iter().all(|s| state(s) == state(&stores[0]))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failover_keeps_acknowledged_writes_and_rejects_the_old_fence() {
    let servers = TestCluster::new();
    let (stores, first) = servers.three().await;
    for n in 0..100 {
        put(&stores[0], first.fence, &format!("k{n}"))
            .await
            .unwrap();
    }
    wait_for_convergence(&stores).await;
    assert!(matches!(
        put(&stores[1], first.fence, "no").await,
        Err(StoreError::NotLeader { .. })
    ));
    servers.stop(1).await;
    let (leader, second) = wait_for_leader(&stores[1..]).await;
    assert!(second.fence > first.fence);
    for n in 0..100 {
        assert!(has_key(&leader, &format!("k{n}")).await);
    }
    assert!(matches!(
        put(&leader, first.fence, "late").await,
        Err(StoreError::Fenced { .. })
    ));
    put(&leader, second.fence, "new").await.unwrap();
    leader.confirm(second.fence).await.unwrap();
    assert!(leader.confirm(first.fence).await.is_err());
    // The old leader rejoins as a follower.
    let one = servers.start(1).await;
    wait_until("it to catch up", || {
        one.status().revision == leader.status().revision
    })
    .await;
    assert!(has_key(&one, "new").await && !has_key(&one, "late").await);
    for server in 1..=3 {
        servers.stop(server).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partitioned_leader_loses_leadership_and_its_uncommitted_writes() {
    let servers = TestCluster::new();
    let (stores, mut first) = servers.three().await;
    servers.net.isolate(1);
    wait_until("its streams to end", || {
        let streams = servers.net.streams.lock().unwrap();
        let mut own = streams.iter().filter(|(pair, _)| pair.contains(&1));
        own.all(|(_, serving)| serving.is_finished())
    })
    .await;
    // This write is proposed, but no follower can acknowledge it.
    let (store, fence) = (stores[0].clone(), first.fence);
    let isolated_write: JoinHandle<_> =
        tokio::spawn(async move { put(&store, fence, "lonely").await });
    let (leader, second) = wait_for_leader(&stores[1..]).await;
    put(&leader, second.fence, "new").await.unwrap();
    assert!(stores[0].confirm(first.fence).await.is_err());
    assert!(!isolated_write.is_finished() || isolated_write.await.unwrap().is_err());
    servers.net.heal();
    tokio::time::timeout(TIMEOUT, first.lost()).await.unwrap();
    wait_until("it to catch up", || {
        stores[0].status().revision == leader.status().revision
    })
    .await;
    assert!(!has_key(&stores[0], "lonely").await);
    assert!(has_key(&stores[0], "new").await);
    wait_for_convergence(&stores).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_stop_without_quorum_and_resume_when_it_returns() {
    let servers = TestCluster::new();
    let (stores, first) = servers.three().await;
    servers.stop(2).await;
    servers.stop(3).await;
    let alone = tokio::time::timeout(
        Duration::from_secs(2),
        put(&stores[0], first.fence, "alone"),
    );
    assert!(!matches!(alone.await, Ok(Ok(()))));
    assert!(stores[0].confirm(first.fence).await.is_err());
    let two = servers.start(2).await;
    let (leader, second) = wait_for_leader(&[stores[0].clone(), two]).await;
    put(&leader, second.fence, "together").await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_joiner_gets_a_snapshot_and_survives_a_full_restart() {
    let mut servers = TestCluster::new();
    servers.log_bytes = 64 << 10;
    let (stores, first) = servers.three().await;
    let value = "v".repeat(8 << 10);
    for n in 0..64 {
        let batch = Batch::new().put(format!("k{n}"), value.clone());
        stores[0].commit(first.fence, batch).await.unwrap();
    }
    let four = servers.join(&stores[0], 4).await;
    for n in 0..64 {
        assert!(has_key(&four, &format!("k{n}")).await);
    }
    put(&stores[0], first.fence, "after").await.unwrap();
    let revision = stores[0].status().revision;
    wait_until("it to follow", || four.status().revision == revision).await;
    drop((stores, four));
    for server in 1..=4 {
        servers.stop(server).await;
    }
    let mut reopened = Vec::new();
    for server in 1..=4 {
        reopened.push(servers.start(server).await);
    }
    let (leader, second) = wait_for_leader(&reopened).await;
    assert!(has_key(&leader, "after").await && has_key(&leader, "k63").await);
    put(&leader, second.fence, "again").await.unwrap();
    wait_for_convergence(&reopened).await;
}

/// Starts with two voters and a learner. If the leader left while the promotion was only in its own
/// log, the others could not elect a leader without it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_transfer_waits_for_a_pending_membership_change() {
    let servers = TestCluster::new();
    let one = servers.start(1).await;
    one.readdress(1, "at-1").await.unwrap();
    let leadership = one.lead().await.unwrap();
    let two = servers.join(&one, 2).await;
    let three = servers.start(3).await;
    one.add(3, "at-3").await.unwrap();
    put(&one, leadership.fence, "before").await.unwrap();
    wait_until("it to learn", || {
        three.status().revision >= one.status().revision
    })
    .await;
    servers.net.isolate(1);
    let promoting = tokio::spawn({
        let one = one.clone();
        async move { one.promote(3).await }
    });
    let raft_status = one.raft_status();
    wait_until("it to be under way", || !raft_status.borrow().settled).await;
    let leaving = tokio::spawn(async move { one.hand_over().await });
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert!(!leaving.is_finished(), "it waits for the others");
    servers.net.heal();
    leaving.await.unwrap();
    promoting.await.unwrap().unwrap();
    servers.stop(1).await;
    let (leader, second) = wait_for_leader(&[two, three]).await;
    put(&leader, second.fence, "after").await.unwrap();
    assert!(
        leader
            .raft_status()
            .borrow()
            .servers
            .iter()
            .all(|s| s.voter)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_transferred_and_the_old_leader_is_removed() {
    let servers = TestCluster::new();
    let (stores, mut first) = servers.three().await;
    stores[0].hand_over().await;
    tokio::time::timeout(TIMEOUT, first.lost()).await.unwrap();
    let (leader, second) = wait_for_leader(&stores[1..]).await;
    put(&leader, second.fence, "handed").await.unwrap();
    leader.remove(1).await.unwrap();
    leader.remove(1).await.unwrap();
    let raft_status = leader.raft_status().borrow().clone();
    let numbers: Vec<u64> = raft_status.servers.iter().map(|s| s.number).collect();
    assert_eq!(numbers, [2, 3]);
    assert!(raft_status.leading && raft_status.servers.iter().all(|s| s.voter));
    servers.stop(1).await;
    put(&leader, second.fence, "two of two").await.unwrap();
    assert_eq!(leader.progress().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_is_meant_for_another_server_is_refused() {
    let servers = TestCluster::new();
    let one = servers.start(1).await;
    let (near, far) = tokio::io::duplex(1 << 16);
    let store = one.clone();
    let served = tokio::spawn(async move { store.serve(far).await });
    // A handshake (version 1, from server 2, to server 7), followed by a request.
    let mut near = near;
    let hello = [3u8, 0, 0, 0, 1, 2, 7];
    tokio::io::AsyncWriteExt::write_all(&mut near, &hello)
        .await
        .unwrap();
    let junk = [4u8, 0, 0, 0, 255, 255, 255, 255];
    tokio::io::AsyncWriteExt::write_all(&mut near, &junk)
        .await
        .unwrap();
    assert!(served.await.unwrap().is_err());
    // A version mismatch is reported. Send version 9, from server 2, to server 1, followed by an undecodable request.
    let (mut near, far) = tokio::io::duplex(1 << 16);
    let store = one.clone();
    let served = tokio::spawn(async move { store.serve(far).await });
    let newer = [3u8, 0, 0, 0, 9, 2, 1, 4, 0, 0, 0, 255, 255, 255, 255];
    tokio::io::AsyncWriteExt::write_all(&mut near, &newer)
        .await
        .unwrap();
    let error = served.await.unwrap().unwrap_err().to_string();
    assert!(error.contains("v9, but the cluster needs v1"), "{error}");
    // An oversized length, a truncated message and an empty stream.
    for bytes in [&[255u8, 255, 255, 255][..], &[9, 0, 0, 0, 1], &[]] {
        let (mut near, far) = tokio::io::duplex(1 << 16);
        tokio::io::AsyncWriteExt::write_all(&mut near, bytes)
            .await
            .unwrap();
        drop(near);
        assert!(one.serve(far).await.is_err());
    }
    assert!(one.raft_status().borrow().leading);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_makes_the_survivor_the_only_voter_and_keeps_its_data() {
    for log_bytes in [64 << 20, 64 << 10] {
        let mut servers = TestCluster::new();
        servers.log_bytes = log_bytes;
        let (stores, first) = servers.three().await;
        let value = "v".repeat(4 << 10);
        for n in 0..40 {
            let batch = Batch::new().put(format!("k{n}"), value.clone());
            stores[0].commit(first.fence, batch).await.unwrap();
        }
        wait_for_convergence(&stores).await;
        let before = stores[2].status();
        drop(stores);
        for server in 1..=3 {
            servers.stop(server).await;
        }
        let dir = servers.dir.path().join("3");
        let offline = prism_raft::open_offline(&dir, 3).await.unwrap();
        let numbers: Vec<u64> = offline.servers().iter().map(|s| s.number).collect();
        assert_eq!(numbers, [1, 2, 3]);
        assert!(offline.committed() <= offline.last() && offline.last() >= 40);
        assert!(offline.last_modified().is_some());
        assert_eq!(offline.items("k").unwrap().len(), 40);
        let term = offline.term();
        // A locked store cannot be opened offline, and inspecting a store does not change it.
        assert!(prism_raft::open_offline(&dir, 3).await.is_err());
        offline.close().await;
        let offline = prism_raft::open_offline(&dir, 3).await.unwrap();
        assert_eq!(offline.term(), term);
        let batch = Batch::new().put("recovered", "yes").delete("k0");
        offline.recover(batch).await.unwrap();
        // Recovery is idempotent.
        let reopened = prism_raft::open_offline(&dir, 3).await.unwrap();
        assert_eq!(reopened.servers().len(), 1);
        reopened.recover(Batch::new()).await.unwrap();
        let three = servers.start(3).await;
        let raft_status = three.raft_status().borrow().clone();
        assert!(raft_status.leading && raft_status.servers.len() == 1);
        assert!(raft_status.term > term);
        let second = three.lead().await.unwrap();
        assert!(second.fence > first.fence);
        assert_eq!(three.status().revision.0, before.revision.0 + 1);
        assert!(has_key(&three, "k39").await && has_key(&three, "recovered").await);
        assert!(!has_key(&three, "k0").await);
        put(&three, second.fence, "after").await.unwrap();
        // New servers can join the recovered cluster.
        std::fs::remove_dir_all(servers.dir.path().join("1")).unwrap();
        let four = servers.join(&three, 4).await;
        wait_until("it to follow", || {
            four.status().revision == three.status().revision
        })
        .await;
        servers.stop(3).await;
        servers.stop(4).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_offline_rejects_a_missing_or_foreign_store() {
    let servers = TestCluster::new();
    let one = servers.start(1).await;
    drop(one);
    servers.stop(1).await;
    let dir = servers.dir.path();
    let error = prism_raft::open_offline(&dir.join("1"), 2)
        .await
        .unwrap_err();
    assert!(error.to_string().contains("belongs to server 1"), "{error}");
    let missing_dir = dir.join("nothing");
    let error = prism_raft::open_offline(&missing_dir, 1).await.unwrap_err();
    assert!(error.to_string().contains("nothing/format"), "{error}");
    assert!(!missing_dir.exists(), "nothing is made");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_is_elected_when_connecting_takes_longer_than_a_vote() {
    let servers = TestCluster::new();
    let (stores, first) = servers.three().await;
    wait_for_convergence(&stores).await;
    // A vote times out after 225 ms.
    *servers.net.dial_delay.lock().unwrap() = Duration::from_millis(250);
    servers.stop(1).await;
    let (_, second) = wait_for_leader(&stores[1..]).await;
    assert!(second.fence > first.fence);
    for server in 2..=3 {
        servers.stop(server).await;
    }
}
