//! Opens and closes the Raft store and implements the store interface.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use openraft::BasicNode;
use prism_store::{
    Batch, BoxFuture, Item, Key, KeyRange, Leadership, Page, Revision, SharedTable, SnapshotPin,
    Status, Store, StoreError, Watch,
};
use prism_types::{ConditionKind, Fence};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;

use crate::cluster::LeaderContact;
use crate::command::Write;
use crate::database::scrub_loop;
use crate::disk::{self, DirLock};
use crate::exchange::{RaftRequest, RaftResponse};
use crate::log::Log;
use crate::machine::StateMachine;
use crate::network::Network;
use crate::peers::{PeerStream, RaftStatus};
use crate::queue::{self, Job};
use crate::raft::{self, Raft};
use crate::rebuild::RebuildProgress;
use crate::revert_guard::RevertGuard;
use crate::snapshot::{Snapshots, snapshot_loop};
use crate::storage::OpenedStorage;
use crate::{Config, OpenError, cluster, serve};

/// A store on local disk. Dropping it without [`RaftStore::close`] is safe for the data, but the directory may stay
/// locked for a moment.
pub struct RaftStore {
    pub(crate) table: Arc<SharedTable>,
    jobs: mpsc::Sender<Job>,
    pub(crate) raft: Raft,
    pub(crate) server: u64,
    dir: PathBuf,
    leader_contact: Arc<LeaderContact>,
    network: Network,
    log: Log,
    snapshots: Arc<Snapshots>,
    rebuild: Arc<RebuildProgress>,
    lock: Arc<DirLock>,
    raft_status: watch::Receiver<RaftStatus>,
    background_tasks: [JoinHandle<()>; 4],
}

impl std::fmt::Debug for RaftStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RaftStore")
            .field("status", &self.status())
            .finish_non_exhaustive()
    }
}

/// Opens a store, creating it if the directory is empty. Must be called on a Tokio runtime.
///
/// With one server, returns once every acknowledged write is readable. With several, returns once
/// this server can participate in Raft; it catches up in the background.
///
/// # Errors
/// Fails if the directory is in use, unreadable, corrupt, owned by another server or written by a newer version.
pub fn open(config: Config) -> BoxFuture<'static, Result<Arc<RaftStore>, OpenError>> {
    Box::pin(open_with(config, disk::sync_file))
}

/// Like [`open`], but syncs files with `sync`, so that tests can inject failures.
pub async fn open_with(config: Config, sync: disk::SyncFn) -> Result<Arc<RaftStore>, OpenError> {
    let config = config.fit_to_disk();
    let read_config = config.clone();
    let opened = prism_spawn::blocking(move || OpenedStorage::read(&read_config, sync)).await;
    let opened = opened.map_err(|error| consensus_error(&config, error.to_string()))??;
    let store = RaftStore::start(config, opened).await?;
    if store.raft.is_leader()
        && cluster::is_only_server(&store.raft, store.server)
        && let Err(error) = OpenedStorage::check_replay(&store.snapshots.tiered)
    {
        store.close().await;
        return Err(error);
    }
    Ok(Arc::new(store))
}

fn consensus_error(config: &Config, why: String) -> OpenError {
    let dir = config.dir.clone();
    OpenError::Consensus { dir, why }
}

impl RaftStore {
    async fn start(config: Config, opened: OpenedStorage) -> Result<Self, OpenError> {
        let OpenedStorage {
            lock,
            log,
            machine,
            rebuild,
            ..
        } = opened;
        let (table, snapshots) = (Arc::clone(&machine.table), Arc::clone(&machine.snapshots));
        let term_starts = Arc::clone(&machine.term_starts);
        let guard = RevertGuard::open(&config, log.clone(), term_starts, Arc::clone(&rebuild));
        let network = Network {
            me: config.server,
            dial: config.dial.clone(),
            idle: Default::default(),
            guard: Arc::new(guard),
            errors: Arc::default(),
        };
        let raft = start_raft(&config, network.clone(), log.clone(), machine, &rebuild).await;
        let raft = raft.map_err(|why| consensus_error(&config, why))?;
        snapshots.mark_started();
        let (jobs, inbox) = mpsc::channel(queue::CAPACITY);
        prism_spawn::task(serve(raft.clone(), Arc::clone(&table), inbox));
        let snapshot_task = snapshot_loop(
            raft.clone(),
            log.clone(),
            Arc::clone(&snapshots),
            config.log_bytes,
        );
        let leader_contact = Arc::new(LeaderContact::new());
        let (raft_status, timer_task) =
            cluster::watch_status(&raft, Arc::clone(&leader_contact), Arc::clone(&rebuild));
        network.guard.watch_voters(raft_status.clone());
        Ok(Self {
            background_tasks: [
                prism_spawn::task(snapshot_task),
                prism_spawn::task(timer_task),
                prism_spawn::task(scrub_loop(Arc::clone(&snapshots.tiered))),
                prism_spawn::task(Arc::clone(&rebuild).finish(raft.clone(), log.clone())),
            ],
            table,
            jobs,
            raft,
            server: config.server,
            dir: config.dir,
            leader_contact,
            network,
            log,
            snapshots,
            rebuild,
            lock,
            raft_status,
        })
    }
}

/// Starts Raft. In a single-server cluster, waits until this server is the leader and has applied all durable entries.
async fn start_raft(
    config: &Config,
    network: Network,
    log: Log,
    machine: StateMachine,
    rebuild: &RebuildProgress,
) -> Result<Raft, String> {
    let server = config.server;
    let text = |error: &dyn ToString| error.to_string();
    let settings = raft::config(config.election_timeout_ms);
    let raft = Raft::new(server, settings, network, log, machine)
        .await
        .map_err(|e| text(&e))?;
    if rebuild.is_active() {
        return Ok(raft);
    }
    if raft.is_initialized().await.map_err(|e| text(&e))? {
        if !cluster::is_only_server(&raft, server) {
            return Ok(raft);
        }
        // Timers are disabled, so the election must be started explicitly.
        if !raft.is_leader() {
            raft.trigger().elect(false).await.map_err(|e| text(&e))?;
        }
    } else if config.bootstrap {
        let voters = BTreeMap::from([(server, BasicNode::default())]);
        raft.initialize(voters).await.map_err(|e| text(&e))?;
    } else {
        return Ok(raft);
    }
    raft.wait_for_recovery(None).await.map_err(|e| text(&e))?;
    Ok(raft)
}

/// Runs the commit queue, and marks the store as stopped when the queue exits.
async fn serve(raft: Raft, table: Arc<SharedTable>, jobs: mpsc::Receiver<Job>) {
    queue::run(raft, Arc::clone(&table), jobs).await;
    table.stop("the store was closed");
}

impl Drop for RaftStore {
    fn drop(&mut self) {
        // These tasks would otherwise keep Raft, and therefore the directory lock, alive.
        self.background_tasks.iter().for_each(JoinHandle::abort);
    }
}

impl RaftStore {
    async fn submit<T>(
        &self,
        job: impl FnOnce(oneshot::Sender<Result<T, StoreError>>) -> Job,
    ) -> Result<T, StoreError> {
        self.table.check_running()?;
        let (done, response) = oneshot::channel();
        if self.jobs.send(job(done)).await.is_err() {
            self.table.check_running()?;
            return Err(StoreError::Stopped("its commit queue is closed".to_owned()));
        }
        match response.await {
            Ok(result) => result,
            Err(_) => Err(StoreError::Unanswered("it was stopped".to_owned())),
        }
    }

    /// Whether the disk is full. Writes then block until space is freed, as do reads that depend on them.
    pub fn is_disk_full(&self) -> bool {
        self.snapshots.is_disk_full()
    }

    /// Whether this server has dropped a damaged store, and has not received the state again yet.
    pub fn is_rebuilding(&self) -> bool {
        self.rebuild.is_active()
    }

    pub(crate) fn current_status(&self) -> Status {
        let leader = self.table.check_running().is_ok() && self.raft.is_leader();
        self.table.status(leader)
    }

    /// Why the last call to the server at `address` failed, unless it succeeded.
    pub fn peer_error(&self, address: &str) -> Option<String> {
        self.network
            .errors
            .message(&ConditionKind::ServerReplication.of(address))
    }

    /// This server's ID.
    pub fn number(&self) -> u64 {
        self.server
    }

    /// Subscribes to this server's view of the cluster.
    pub fn raft_status(&self) -> watch::Receiver<RaftStatus> {
        self.raft_status.clone()
    }

    /// Handles another server's requests until it closes the stream. The caller must have
    /// authenticated the peer as a server.
    ///
    /// # Errors
    /// Fails on an I/O error, a malformed message or a rejected handshake.
    pub async fn serve(&self, stream: impl PeerStream) -> io::Result<()> {
        serve::serve(self.handler(), stream).await
    }

    /// Handles one request without a stream, for tests.
    #[doc(hidden)]
    pub async fn answer(&self, request: RaftRequest) -> RaftResponse {
        serve::answer(self.handler(), &mut None, request).await
    }

    fn handler(&self) -> serve::RaftHandler<'_> {
        serve::RaftHandler {
            raft: &self.raft,
            server_id: self.server,
            dir: &self.dir,
            leader_contact: &self.leader_contact,
            network: &self.network,
        }
    }

    /// Stops the store. Acknowledged writes are on disk, and pending writes fail. Returns once the
    /// directory is unlocked.
    pub fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.table.stop("the store was closed");
            // Otherwise shutdown would hang on a full disk.
            self.snapshots.stop_waiting();
            // An error means that the queue has already stopped.
            let _ = self.jobs.send(Job::Stop).await;
            self.background_tasks.iter().for_each(JoinHandle::abort);
            if let Err(error) = self.raft.shutdown().await {
                tracing::warn!(%error, "consensus did not stop cleanly");
            }
            let snapshots = Arc::clone(&self.snapshots);
            // Closing waits for a snapshot or flush that is being written; it cannot fail.
            let _ = prism_spawn::blocking(move || snapshots.close()).await;
            self.log.stop().await;
            self.lock.release();
        })
    }
}

impl Store for RaftStore {
    fn lead(&self) -> BoxFuture<'_, Result<Leadership, StoreError>> {
        Box::pin(async move {
            let granted = self.submit(Job::Lead).await?;
            Ok(cluster::end_on_step_down(granted, self.raft_status.clone()))
        })
    }

    fn confirm(&self, fence: Fence) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(cluster::confirm(self, fence))
    }

    fn commit(&self, fence: Fence, batch: Batch) -> BoxFuture<'_, Result<Revision, StoreError>> {
        Box::pin(async move {
            batch.check()?;
            let write = Write { fence, batch };
            self.submit(|done| Job::Commit(write, done)).await
        })
    }

    fn get<'a>(
        &'a self,
        key: &'a [u8],
        at: Option<Revision>,
    ) -> BoxFuture<'a, Result<Option<Item>, StoreError>> {
        Box::pin(async move { self.table.get(key, at) })
    }

    fn range(
        &self,
        range: KeyRange,
        at: Option<Revision>,
        limit: usize,
    ) -> BoxFuture<'_, Result<Page, StoreError>> {
        Box::pin(async move { self.table.range(&range, at, limit) })
    }

    fn snapshot(&self) -> Result<SnapshotPin, StoreError> {
        self.table.check_running()?;
        Ok(self.table.pin())
    }

    fn watch(&self, prefix: Key, after: Revision) -> BoxFuture<'_, Result<Watch, StoreError>> {
        Box::pin(async move { self.table.watch(prefix, after) })
    }

    fn compact(&self, to: Revision) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(self.submit(move |done| Job::Compact(to, done)))
    }

    fn status(&self) -> Status {
        self.current_status()
    }
}
