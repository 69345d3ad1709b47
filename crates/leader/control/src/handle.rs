//! The handle through which the gateway and sessions propose commands, read state and reach
//! connected nodes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use prism_protocol::{NodeFacts, NodeRpc, Readings, RetainedInputs};
use prism_scheduler::{
    Config, Explanation, InstancePreview, NodeView, explain_instance, explain_job,
    preview_instances,
};
use prism_spec::WorkloadSpec;
use prism_state::{Command, IdempotencyKey, Origin, Proposal, Reply, State, Visibility};
use prism_store::{BoxFuture, Store};
use prism_telemetry::trace::{self, Span, TraceTable};
use prism_types::{Fence, Id, InstanceId, NodeId, Reason, Rejection, TimeMs, TraceContext};
use tokio::sync::{Notify, mpsc, oneshot, watch};

use crate::Clock;
use crate::committed::CommittedState;
use crate::session::{HandshakeTable, WorkerLink};
use crate::steps::{SessionTable, TaskRecord};
use crate::waits::{ChangeWaiter, WaitRegistry};

/// A proposal queued for the leader loop, with its reply channel.
pub(crate) struct Request {
    pub(crate) proposal: Proposal,
    pub(crate) trace: Option<TraceContext>,
    pub(crate) reply_to: oneshot::Sender<Result<Reply, Rejection>>,
}

impl AsRef<Proposal> for Request {
    fn as_ref(&self) -> &Proposal {
        &self.proposal
    }
}

/// State shared by the leader loop, the sessions and the handles.
pub(crate) struct ControlShared {
    pub(crate) state: CommittedState,
    pub(crate) store: Arc<dyn Store>,
    /// Whether this leader has stopped. Its in-memory state may then be behind the store.
    pub(crate) stopped: AtomicBool,
    /// The fencing token of this leadership term.
    pub(crate) fence: Fence,
    /// The scheduler's settings, unless they are the defaults.
    pub(crate) scheduler: std::sync::OnceLock<Config>,
    pub(crate) requests: mpsc::Sender<Request>,
    pub(crate) restores: mpsc::Sender<crate::restore::RestoreRequest>,
    pub(crate) changed: watch::Sender<u64>,
    pub(crate) waits: Arc<WaitRegistry>,
    pub(crate) step_taps: Arc<crate::step_taps::StepTaps>,
    pub(crate) retention_holds: crate::retention::RetentionHolds,
    pub(crate) admission: watch::Sender<u64>,
    pub(crate) sessions: Mutex<SessionTable<WorkerLink>>,
    pub(crate) handshakes: HandshakeTable,
    pub(crate) wake_leader: Notify,
    /// The images and trees of all retained revisions. `None` until they are first collected.
    pub(crate) retained: watch::Sender<Option<Arc<RetainedInputs>>>,
    pub(crate) revisions_changed: Notify,
    pub(crate) images: crate::built_images::ImageTracker,
    /// Notified when a server connects, to repair the replicas of agent data.
    pub(crate) server_connected: Notify,
    pub(crate) copies: Arc<crate::replication::ActiveCopies>,
    pub(crate) blobs: Arc<prism_agent_blobs::BlobLedger>,
    /// Notified when a workload whose volumes are to be removed has no instances left.
    pub(crate) volumes_released: Notify,
    /// Notified when a replica that is set aside has stopped, so that its files can be searched.
    pub(crate) replica_stopped: Notify,
    pub(crate) agent_handler: watch::Sender<Option<std::sync::Weak<dyn crate::AgentHandler>>>,
    pub(crate) manifests: crate::borrowed_uploads::ManifestCache,
    /// Lock order: `state`, then `services`, then `sessions`.
    pub(crate) services: Mutex<crate::services::ServicePublisher>,
    pub(crate) activity: Mutex<crate::activity::ActivityLog>,
    pub(crate) change_feed: Mutex<crate::change_feed::ChangeFeed>,
    pub(crate) model_calls: crate::model_calls::ModelCalls,
    pub(crate) clock: Clock,
    pub(crate) counters: Counters,
    pub(crate) traces: TraceTable,
    pub(crate) conditions: prism_background::ConditionSet,
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) rounds: AtomicU64,
    pub(crate) commands: AtomicU64,
    pub(crate) rejected: AtomicU64,
    pub(crate) bytes: AtomicU64,
    pub(crate) commit_us: AtomicU64,
}

/// Counters of the leader loop since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoopStats {
    /// Commits; each is one write to disk.
    pub rounds: u64,
    /// Commands applied.
    pub commands: u64,
    /// Commands rejected.
    pub rejected: u64,
    /// Bytes of keys and values committed.
    pub bytes: u64,
    /// Time spent waiting for commits, microseconds.
    pub commit_us: u64,
}

/// A node with a live session.
#[derive(Clone, Debug)]
pub struct LiveNode {
    /// The node's latest resource measurements.
    pub readings: Readings,
    /// The node's self-reported properties.
    pub facts: NodeFacts,
    /// When the session opened.
    pub since: TimeMs,
    /// When the last message from the node arrived.
    pub last_heartbeat: TimeMs,
    /// Round-trip time. `None` for an in-process node, and until first measured.
    pub round_trip: Option<Duration>,
}

/// A handle on the leader. Cheap to clone.
#[derive(Clone)]
pub struct Control {
    pub(crate) shared: Arc<ControlShared>,
}

impl std::fmt::Debug for Control {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Control")
    }
}

impl Control {
    /// Proposes a command and waits for its commit. A successful reply means that the change is durable.
    ///
    /// # Errors
    /// Returns the command's rejection. If the leader loop has stopped, returns `not_leader`, and
    /// the outcome may be unknown.
    pub fn propose(
        &self,
        command: Command,
        key: Option<IdempotencyKey>,
    ) -> BoxFuture<'_, Result<Reply, Rejection>> {
        self.propose_for(command, key, None)
    }

    /// Like [`Control::propose`], but records `origin` and the change in an audit event.
    ///
    /// # Errors
    /// See [`Control::propose`].
    pub fn propose_for(
        &self,
        command: Command,
        key: Option<IdempotencyKey>,
        origin: Option<Origin>,
    ) -> BoxFuture<'_, Result<Reply, Rejection>> {
        Box::pin(async move {
            let proposal = Proposal {
                command,
                key,
                origin,
            };
            let mut span = Span::child("commit");
            let reply = self.send(proposal).await?.await;
            reply
                .unwrap_or_else(|_| Err(stopped_in_flight()))
                .inspect_err(|rejection| span.fail(rejection.reason.as_str()))
        })
    }

    /// Queues an audit event for an operation sent directly to a node. Waits only for queue space,
    /// so that an exec does not pay for a commit.
    ///
    /// # Errors
    /// Fails if the leader loop has stopped.
    pub fn record_audit(
        &self,
        command: Command,
        origin: Origin,
    ) -> BoxFuture<'_, Result<(), Rejection>> {
        Box::pin(async move {
            let proposal = Proposal {
                command,
                key: None,
                origin: Some(origin),
            };
            self.send(proposal).await.map(drop)
        })
    }

    /// Queues a proposal and returns the receiver for its reply. Each sender's proposals stay in order.
    pub(crate) async fn send(
        &self,
        proposal: Proposal,
    ) -> Result<oneshot::Receiver<Result<Reply, Rejection>>, Rejection> {
        let (reply_to, receiver) = oneshot::channel();
        self.shared
            .requests
            .send(Request {
                proposal,
                trace: trace::current(),
                reply_to,
            })
            .await
            .map_err(|_| already_stopped())?;
        Ok(receiver)
    }

    /// Confirms that this server is still the leader, so that earlier reads are not stale. Call
    /// this before responding.
    ///
    /// # Errors
    /// `not_leader` if the data that was read must not be returned.
    pub fn confirm(&self) -> BoxFuture<'_, Result<(), Rejection>> {
        Box::pin(async move {
            let not_leader = |why: &dyn std::fmt::Display| {
                Rejection::retryable(
                    Reason::NotLeader,
                    format!("this server may no longer be the leader ({why}); retry the request"),
                )
            };
            let confirmed = self.shared.store.confirm(self.shared.fence).await;
            confirmed.map_err(|why| not_leader(&why))?;
            // After a failed commit, this flag is set before the round ends, so any reader that
            // waited for the round sees it.
            if self.shared.stopped.load(Ordering::SeqCst) {
                return Err(not_leader(&"its leader loop has stopped"));
            }
            if self.shared.state.has_cold_fault().await {
                return Err(not_leader(&"it could not read a stored record"));
            }
            Ok(())
        })
    }

    /// Whether both handles refer to the same leader.
    pub fn same_leader(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// Reads committed state. Keep the closure short: decisions wait for it.
    /// The caller's [`crate::ReadMode`] determines whether this waits for the round in progress.
    pub async fn read<R>(&self, f: impl FnOnce(&State) -> R) -> R {
        let guard = self.shared.state.read(&*self.shared.store).await;
        f(&guard.state)
    }

    /// Drops the cold records that reads have decoded. Every round does this, so only a long scan
    /// needs to, between its pages.
    pub async fn release_cold(&self) {
        self.shared.state.release_cold().await;
    }

    /// Subscribes to changes of one job, instance, workload or agent. A change of a workload's
    /// instance also counts for the workload.
    pub fn await_change(&self, id: Id) -> ChangeWaiter {
        self.shared.waits.subscribe(id)
    }

    /// Subscribes to the starts and ends of pipeline runs.
    pub fn await_pipeline_runs(&self) -> ChangeWaiter {
        self.await_change(crate::waits::active_runs_key())
    }

    /// A counter that increments on every commit, for waiting on any change.
    pub fn changed(&self) -> watch::Receiver<u64> {
        self.shared.changed.subscribe()
    }

    /// A counter that increments when the denylist or the membership changes.
    pub fn admission_changed(&self) -> watch::Receiver<u64> {
        self.shared.admission.subscribe()
    }

    /// The store, for data that is not held in memory: results, events and file contents.
    pub fn store(&self) -> &Arc<dyn Store> {
        &self.shared.store
    }

    /// The RPC client of a node, if the node has a session.
    pub fn node(&self, id: NodeId) -> Option<Arc<dyn NodeRpc>> {
        self.sessions().get(&id).map(|s| s.link.service.clone())
    }

    /// This server's own node, once it is connected.
    pub fn own_node_id(&self) -> Option<NodeId> {
        self.sessions()
            .iter()
            .find(|(_, it)| !it.is_remote)
            .map(|(id, _)| *id)
    }

    /// The latest measurements of a node, if it has a session.
    pub fn readings(&self, id: NodeId) -> Option<LiveNode> {
        self.sessions().get(&id).map(|s| LiveNode {
            round_trip: s.link.service.round_trip(),
            since: self.shared.clock.to_wall_time(s.live.since),
            last_heartbeat: self.shared.clock.to_wall_time(s.live.last_heartbeat),
            ..s.live.clone()
        })
    }

    /// When a node was last seen. `None` if it has not been seen in this leadership term.
    pub fn last_seen(&self, id: NodeId) -> Option<TimeMs> {
        let contact = self.sessions().last_contact(id);
        contact.map(|at| self.shared.clock.to_wall_time(at))
    }

    /// How a node has handled tasks in this leadership term.
    pub fn task_record(&self, id: NodeId) -> TaskRecord {
        self.sessions().task_record(id)
    }

    fn scheduler_config(&self) -> Config {
        self.shared.scheduler.get().copied().unwrap_or_default()
    }

    /// The monotonic time used for leases and sessions.
    pub(crate) fn steady(&self) -> TimeMs {
        self.shared.clock.steady()
    }

    pub(crate) fn sessions(&self) -> MutexGuard<'_, SessionTable<WorkerLink>> {
        self.shared
            .sessions
            .lock()
            .expect("no holder of this lock panics")
    }

    /// Records contact with a node whose session is not open yet.
    pub fn record_contact(&self, node: NodeId) {
        self.sessions().record_contact(node, self.steady());
    }

    /// The scheduler's view of the nodes that have a session.
    pub(crate) fn views(&self) -> BTreeMap<NodeId, NodeView> {
        self.sessions()
            .iter()
            .map(|(id, s)| (*id, s.view()))
            .collect()
    }

    /// Explains, node by node, why a job or instance is pending or where it runs.
    ///
    /// # Errors
    /// `not_found` if no job or instance matches `subject`.
    pub fn explain<'a>(
        &'a self,
        subject: &'a str,
    ) -> BoxFuture<'a, Result<Explanation, Rejection>> {
        Box::pin(async move {
            let views = self.views();
            let config = self.scheduler_config();
            self.read(|state| {
                let visibility = Visibility::everything();
                let by_id = subject.parse().ok().and_then(|id| state.instance(id));
                if let Some(instance) =
                    by_id.or_else(|| state.find_sandbox(subject, &visibility).ok())
                {
                    return Ok(explain_instance(state, &views, &config, instance));
                }
                state
                    .find_job(subject, &visibility)
                    .map(|job| explain_job(state, &views, &config, job))
            })
            .await
        })
    }

    /// Where `count` new instances of `spec` would run once the `released` ones have stopped.
    pub async fn preview_instances(
        &self,
        spec: &WorkloadSpec,
        count: u32,
        released: &[InstanceId],
    ) -> InstancePreview {
        let (views, config) = (self.views(), self.scheduler_config());
        self.read(|state| preview_instances(state, &views, &config, spec, count, released))
            .await
    }

    /// The current time, as used for decisions.
    pub fn now(&self) -> TimeMs {
        self.shared.clock.now()
    }

    /// Returns the parts of a new ID: the time in milliseconds and random bits, of which 80 are used.
    ///
    /// # Panics
    /// If `getrandom` fails, which does not happen after boot.
    pub fn new_id_parts(&self) -> (u64, u128) {
        let mut entropy = [0u8; 16];
        let n = rustix::rand::getrandom(&mut entropy, rustix::rand::GetRandomFlags::empty());
        assert_eq!(n, Ok(entropy.len()), "the kernel gives random bytes");
        (self.shared.clock.id_time().0, u128::from_le_bytes(entropy))
    }

    /// The leader loop's counters since it started.
    pub fn loop_stats(&self) -> LoopStats {
        let n = &self.shared.counters;
        let get = |c: &AtomicU64| c.load(Ordering::Relaxed);
        LoopStats {
            rounds: get(&n.rounds),
            commands: get(&n.commands),
            rejected: get(&n.rejected),
            bytes: get(&n.bytes),
            commit_us: get(&n.commit_us),
        }
    }
}

/// The rejection for a request that arrived after the leader loop stopped.
pub(crate) fn already_stopped() -> Rejection {
    Rejection::retryable(
        Reason::NotLeader,
        "this server no longer accepts changes; nothing was changed: restart prismd and retry the request",
    )
}

/// The rejection for a request that was in flight when the leader loop stopped.
pub(crate) fn stopped_in_flight() -> Rejection {
    Rejection::unknown(
        Reason::NotLeader,
        "this server stopped before responding; the request may or may not have been applied: retry it with the same idempotency key",
    )
}
