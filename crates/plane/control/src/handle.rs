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
use tokio::sync::{Notify, RwLock, mpsc, oneshot, watch};

use crate::Clock;
use crate::session::WorkerLink;
use crate::steps::SessionTable;
use crate::waits::{ChangeWaiter, WaitRegistry};

/// What the loop is asked.
pub(crate) struct Request {
    pub(crate) proposal: Proposal,
    pub(crate) trace: Option<TraceContext>,
    pub(crate) answer: oneshot::Sender<Result<Reply, Rejection>>,
}

impl AsRef<Proposal> for Request {
    fn as_ref(&self) -> &Proposal {
        &self.proposal
    }
}

/// What the loop, the sessions and the handles share.
pub(crate) struct ControlShared {
    pub(crate) state: RwLock<State>,
    pub(crate) store: Arc<dyn Store>,
    /// Whether this leader decides no more: what it holds may never have been committed.
    pub(crate) over: AtomicBool,
    /// Of the leadership that decides here.
    pub(crate) fence: Fence,
    pub(crate) requests: mpsc::Sender<Request>,
    pub(crate) restores: mpsc::Sender<crate::restore::Job>,
    pub(crate) changed: watch::Sender<u64>,
    pub(crate) waits: Arc<WaitRegistry>,
    pub(crate) holds: crate::retention::RetentionHolds,
    pub(crate) admission: watch::Sender<u64>,
    pub(crate) sessions: Mutex<SessionTable<WorkerLink>>,
    pub(crate) poke: Notify,
    /// The images and trees of all retained revisions. `None` until they are first collected.
    pub(crate) retained: watch::Sender<Option<Arc<RetainedInputs>>>,
    pub(crate) revisions_changed: Notify,
    /// Starts a repair of agent data.
    pub(crate) server_connected: Notify,
    pub(crate) copies: Arc<crate::replication::ActiveCopies>,
    pub(crate) blobs: Arc<prism_blobs::BlobLedger>,
    /// A workload whose volumes are to be removed has no instances left.
    pub(crate) volumes_released: Notify,
    pub(crate) agent_handler: watch::Sender<Option<std::sync::Weak<dyn crate::AgentHandler>>>,
    /// Locked after the state and before the sessions.
    pub(crate) services: Mutex<crate::services::ServicePublisher>,
    pub(crate) activity: Mutex<crate::activity::ActivityLog>,
    pub(crate) change_feed: Mutex<crate::change_feed::ChangeFeed>,
    pub(crate) clock: Clock,
    pub(crate) numbers: Counters,
    pub(crate) traces: TraceTable,
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) rounds: AtomicU64,
    pub(crate) commands: AtomicU64,
    pub(crate) rejected: AtomicU64,
    pub(crate) bytes: AtomicU64,
    pub(crate) commit_us: AtomicU64,
}

/// What the loop has done since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoopStats {
    /// Commits; each is one write to disk.
    pub rounds: u64,
    /// Commands carried out.
    pub commands: u64,
    /// Commands refused.
    pub rejected: u64,
    /// Bytes of keys and values committed.
    pub bytes: u64,
    /// Time spent waiting for commits, microseconds.
    pub commit_us: u64,
}

/// A node with a live session.
#[derive(Clone, Debug)]
pub struct LiveNode {
    /// Its latest measurements.
    pub readings: Readings,
    /// What it is.
    pub facts: NodeFacts,
    /// Session since.
    pub since: TimeMs,
    /// Last word from it.
    pub last_heartbeat: TimeMs,
    /// Time to it and back; `None` for a node of this process, and until it was measured.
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
    /// Decides, commits, answers: an answer means that it is durable.
    ///
    /// # Errors
    /// The rejection, with its reason. When the loop has stopped: `not_leader`, and what became of the request is not known.
    pub fn propose(
        &self,
        command: Command,
        key: Option<IdempotencyKey>,
    ) -> BoxFuture<'_, Result<Reply, Rejection>> {
        self.propose_for(command, key, None)
    }

    /// The same for somebody, who is kept in an audit event with what changes.
    ///
    /// # Errors
    /// As [`Control::propose`].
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
                .unwrap_or_else(|_| Err(stopped()))
                .inspect_err(|rejection| span.fail(rejection.reason.as_str()))
        })
    }

    /// Has an audit event kept of a change that went to a node: waits for a place in the queue and not for the commit, so that
    /// no exec pays for one.
    ///
    /// # Errors
    /// When the loop has stopped.
    pub fn note(&self, command: Command, origin: Origin) -> BoxFuture<'_, Result<(), Rejection>> {
        Box::pin(async move {
            let proposal = Proposal {
                command,
                key: None,
                origin: Some(origin),
            };
            self.send(proposal).await.map(drop)
        })
    }

    /// Queues a proposal; the answer comes later. Proposals of one sender keep their order.
    pub(crate) async fn send(
        &self,
        proposal: Proposal,
    ) -> Result<oneshot::Receiver<Result<Reply, Rejection>>, Rejection> {
        let (answer, receiver) = oneshot::channel();
        self.shared
            .requests
            .send(Request {
                proposal,
                trace: trace::current(),
                answer,
            })
            .await
            .map_err(|_| gone())?;
        Ok(receiver)
    }

    /// Whether what was read before this call is the truth: another server may lead by now. To be asked before an answer is given.
    ///
    /// # Errors
    /// `not_leader`: the answer is not to be given.
    pub fn confirm(&self) -> BoxFuture<'_, Result<(), Rejection>> {
        Box::pin(async move {
            let refuse = |why: &dyn std::fmt::Display| {
                Rejection::retryable(
                    Reason::NotLeader,
                    format!("this server may no longer be the leader ({why}); retry the request"),
                )
            };
            let held = self.shared.store.confirm(self.shared.fence).await;
            held.map_err(|why| refuse(&why))?;
            // Set before the state is given up that a commit has failed for; whoever has read it since sees this too.
            if self.shared.over.load(Ordering::SeqCst) {
                return Err(refuse(&"its leader loop has stopped"));
            }
            Ok(())
        })
    }

    /// Whether this is a handle on the same leader.
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// Reads committed state. Keep the closure short: decisions wait for it.
    pub async fn read<R>(&self, f: impl FnOnce(&State) -> R) -> R {
        f(&*self.shared.state.read().await)
    }

    /// For waiting until the record of one job, instance, workload or agent changes. A change of a
    /// workload's instance also counts for the workload.
    pub fn await_change(&self, id: Id) -> ChangeWaiter {
        self.shared.waits.begin(id)
    }

    /// Grows with every commit: for those who wait for any change.
    pub fn changed(&self) -> watch::Receiver<u64> {
        self.shared.changed.subscribe()
    }

    /// Grows when somebody is kept out or let in again, or a member comes or goes.
    pub fn admission_changed(&self) -> watch::Receiver<u64> {
        self.shared.admission.subscribe()
    }

    /// The store, for what the state does not keep in memory: results, events, contents of files.
    pub fn store(&self) -> &Arc<dyn Store> {
        &self.shared.store
    }

    /// A node that has a session.
    pub fn node(&self, id: NodeId) -> Option<Arc<dyn NodeRpc>> {
        self.sessions().get(&id).map(|s| s.link.service.clone())
    }

    /// What a node with a session measured last.
    pub fn readings(&self, id: NodeId) -> Option<LiveNode> {
        self.sessions().get(&id).map(|s| LiveNode {
            round_trip: s.link.service.round_trip(),
            since: self.shared.clock.shown(s.live.since),
            last_heartbeat: self.shared.clock.shown(s.live.last_heartbeat),
            ..s.live.clone()
        })
    }

    /// When a node was last heard of; `None` if not since this server leads.
    pub fn last_heard(&self, id: NodeId) -> Option<TimeMs> {
        let contact = self.sessions().last_contact(id);
        contact.map(|at| self.shared.clock.shown(at))
    }

    /// The time that leases go by, and that sessions keep.
    pub(crate) fn steady(&self) -> TimeMs {
        self.shared.clock.steady()
    }

    pub(crate) fn sessions(&self) -> MutexGuard<'_, SessionTable<WorkerLink>> {
        self.shared
            .sessions
            .lock()
            .expect("no holder of this lock panics")
    }

    /// A node is there, although it has no session yet.
    pub fn note_there(&self, node: NodeId) {
        self.sessions().record_contact(node, self.steady());
    }

    /// The scheduler's view of the nodes that have a session.
    pub(crate) fn views(&self) -> BTreeMap<NodeId, NodeView> {
        self.sessions()
            .iter()
            .map(|(id, s)| (*id, s.view()))
            .collect()
    }

    /// Why a job or instance waits, or where it runs, node by node.
    ///
    /// # Errors
    /// `not_found` when there is no such thing.
    pub fn explain<'a>(
        &'a self,
        subject: &'a str,
    ) -> BoxFuture<'a, Result<Explanation, Rejection>> {
        Box::pin(async move {
            let views = self.views();
            let config = Config::default();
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
        let (views, config) = (self.views(), Config::default());
        self.read(|state| preview_instances(state, &views, &config, spec, count, released))
            .await
    }

    /// The time that decisions are made with.
    pub fn now(&self) -> TimeMs {
        self.shared.clock.now()
    }

    /// What a new id is made of: the time in milliseconds and 80 bits of entropy.
    ///
    /// # Panics
    /// When the kernel gives no random bytes, which it never does after boot.
    pub fn mint(&self) -> (u64, u128) {
        let mut entropy = [0u8; 16];
        let n = rustix::rand::getrandom(&mut entropy, rustix::rand::GetRandomFlags::empty());
        assert_eq!(n, Ok(entropy.len()), "the kernel gives random bytes");
        (self.shared.clock.for_ids().0, u128::from_le_bytes(entropy))
    }

    /// What the loop has done since it started.
    pub fn numbers(&self) -> LoopStats {
        let n = &self.shared.numbers;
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

/// The loop had ended before the request was handed over.
pub(crate) fn gone() -> Rejection {
    Rejection::retryable(
        Reason::NotLeader,
        "this server no longer accepts changes; nothing was changed: restart prismd and retry the request",
    )
}

/// The loop ended while it had the request.
pub(crate) fn stopped() -> Rejection {
    Rejection::unknown(
        Reason::NotLeader,
        "this server stopped before responding; the request may or may not have been applied: retry it with the same idempotency key",
    )
}
