//! The leader loop: applies a batch of proposals in memory, runs controllers, schedules queued
//! work, commits, and only then replies and notifies workers. The state stays locked until the
//! commit is durable, so readers never see changes that could be lost.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use prism_controllers::{ParentId, RETRY_DELAY, ReconcileQueue};
use prism_scheduler::NodeView;
use prism_state::{Action, Change, Command, DataFormat, Parent, Reply, State, encode_batch};
use prism_store::{Batch, BoxFuture, Item, KeyRange, Leadership, Store, StoreError};
use prism_telemetry::{Registry, Timer, catalog, global};
use prism_types::{
    Fence, Id, JobId, LEASE, Millis, NodeId, NodeState, Reason, Rejection, TimeMs, TraceContext,
};
use tokio::sync::{Notify, RwLock, mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::handle::{ControlShared, Counters, Request};
use crate::{
    Clock, Control, ControlError, autoscaler, certificates, retained_inputs, services, traces,
    transitions, volume_removal,
};

/// Proposals that wait for the loop; more callers wait in turn.
const QUEUE: usize = 4096;
/// Proposals decided in one round.
const ROUND: usize = 1024;
/// Parents that controllers visit in one round.
const ROUND_PARENTS: usize = 16;
/// Bytes of contents and results after which a round takes no more proposals.
const ROUND_BYTES: usize = 8 << 20;
/// About what a key of a job takes in a commit.
const KEY_BYTES: u64 = 64;
/// Items read at once when the state is loaded.
const PAGE: usize = 4096;
/// How soon is planned again when a node is behind with what was sent to it: nothing tells when it is not any more.
const BEHIND: Duration = Duration::from_millis(10);
/// How often leases are looked at.
const LEASE_CHECK: Duration = Duration::from_secs(1);
/// A look at the leases that comes so late says that this leader itself was held up: stopped, or by a slow disk.
const HELD_UP: Duration = Duration::from_secs(3);

type ProposalReply = (
    oneshot::Sender<Result<Reply, Rejection>>,
    Result<Reply, Rejection>,
);

/// The loop; [`Leader::run`] it.
pub struct Leader {
    pub(crate) control: Control,
    pub(crate) leadership: Leadership,
    requests: mpsc::Receiver<Request>,
    restores: mpsc::Receiver<crate::restore::Job>,
    /// When each node was last heard of; nodes without a session count from the start of this leader.
    started: TimeMs,
    /// A node that is silent for this long is marked offline.
    node_lease: Millis,
    lease_checked: Instant,
    /// Whether the last look at the leases was put off.
    held_up: bool,
    placement: prism_scheduler::Config,
    /// Kept between rounds, so that a round reads only the sessions that changed.
    views: BTreeMap<NodeId, NodeView>,
    reconcile_queue: ReconcileQueue,
    /// When to plan again though nothing happens.
    plan_again: Option<Instant>,
    /// What a cluster that has no id yet is to be called.
    id: Option<Id>,
    /// The server on which this leader runs.
    pub(crate) server_id: Option<NodeId>,
    /// Whether the first round is committed.
    initialised: bool,
}

impl std::fmt::Debug for Leader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Leader")
            .field("fence", &self.leadership.fence)
            .finish_non_exhaustive()
    }
}

/// Takes the leadership of a store and loads its state.
///
/// # Errors
/// When the store does not grant it, or what is stored cannot be read.
pub fn open(store: Arc<dyn Store>) -> BoxFuture<'static, Result<(Control, Leader), ControlError>> {
    Box::pin(async move {
        let leadership = store.lead().await.map_err(ControlError::Store)?;
        crate::restore::sweep(&*store, leadership.fence).await?;
        let mut state = load(&*store, State::LOAD_PREFIXES).await?;
        let account = |item: Item| state.account(&item.key, &item.value);
        scan(&*store, State::ACCOUNT_PREFIXES, account).await?;
        let mut reconcile_queue = ReconcileQueue::default();
        reconcile_queue.visit_all(&state);
        let (control, requests, restores) = handle(store, state, leadership.fence);
        control.read(|s| control.services().load(s)).await;
        let leader = Leader {
            restores,
            started: control.steady(),
            control: control.clone(),
            leadership,
            requests,
            lease_checked: Instant::now(),
            node_lease: LEASE,
            held_up: false,
            placement: prism_scheduler::Config::default(),
            reconcile_queue,
            views: BTreeMap::new(),
            plan_again: None,
            id: None,
            server_id: None,
            initialised: false,
        };
        Ok((control, leader))
    })
}

type Handle = (
    Control,
    mpsc::Receiver<Request>,
    mpsc::Receiver<crate::restore::Job>,
);

fn handle(store: Arc<dyn Store>, state: State, fence: Fence) -> Handle {
    let clock = Clock::start(&state);
    let (sender, requests) = mpsc::channel(QUEUE);
    let (restores, inbox) = mpsc::channel(1);
    let shared = ControlShared {
        state: RwLock::new(state),
        store,
        over: AtomicBool::new(false),
        fence,
        requests: sender,
        restores,
        changed: watch::channel(0).0,
        waits: Arc::default(),
        holds: crate::retention::RetentionHolds::new(),
        admission: watch::channel(0).0,
        sessions: std::sync::Mutex::default(),
        past: std::sync::Mutex::default(),
        poke: Notify::new(),
        retained: watch::channel(None).0,
        revisions_changed: Notify::new(),
        volumes_released: Notify::new(),
        services: std::sync::Mutex::default(),
        activity: crate::activity::ActivityLog::new(clock.steady()).into(),
        change_feed: std::sync::Mutex::default(),
        clock,
        numbers: Counters::default(),
        traces: Default::default(),
    };
    let control = Control {
        shared: Arc::new(shared),
    };
    (control, requests, inbox)
}

/// What this server knows now, whoever leads: reads are answered, perhaps with what is no longer so, and every change is refused.
///
/// # Errors
/// When the store has stopped, or what is stored cannot be read.
pub fn frozen(store: Arc<dyn Store>) -> BoxFuture<'static, Result<Control, ControlError>> {
    Box::pin(async move {
        let state = load(&*store, State::LOAD_PREFIXES).await?;
        let fence = store.status().fence;
        Ok(handle(store, state, fence).0)
    })
}

/// The members and who is kept out, as far as this server knows: the rest of the state is left out.
///
/// # Errors
/// As of [`frozen`].
pub fn admission(store: &dyn Store) -> BoxFuture<'_, Result<State, ControlError>> {
    Box::pin(load(
        store,
        &["meta", "members/", "servers/", "denied/", "rotation/"],
    ))
}

/// The servers and the keys of their gossip, as far as this server knows: the rest of the state is left out.
///
/// # Errors
/// As of [`frozen`].
pub fn servers(store: &dyn Store) -> BoxFuture<'_, Result<State, ControlError>> {
    Box::pin(load(store, &["servers/", "gossip"]))
}

async fn load(store: &dyn Store, prefixes: &[&str]) -> Result<State, ControlError> {
    let mut entries = Vec::new();
    scan(store, prefixes, |item| entries.push((item.key, item.value))).await?;
    State::load(entries).map_err(ControlError::Corrupt)
}

/// Shows all keys with these beginnings, as of one revision.
async fn scan(
    store: &dyn Store,
    prefixes: &[&str],
    mut take: impl FnMut(Item),
) -> Result<(), ControlError> {
    let revision = store.status().revision;
    for prefix in prefixes {
        let mut range = KeyRange::prefix(*prefix);
        loop {
            let page = store.range(range.clone(), Some(revision), PAGE).await;
            let page = page.map_err(ControlError::Store)?;
            let Some(last) = page.items.last() else { break };
            range = range.after(&last.key);
            page.items.into_iter().for_each(&mut take);
            if !page.more {
                break;
            }
        }
    }
    Ok(())
}

impl Leader {
    /// The same, which gives a cluster that has no id yet this one. Whoever wrote it down before can tell its own cluster from
    /// others after a crash.
    #[must_use]
    pub fn founding(mut self, cluster: Id) -> Self {
        self.id = Some(cluster);
        self
    }

    /// Sets the time after which a silent node is marked offline.
    #[must_use]
    pub fn with_node_lease(mut self, lease: Millis) -> Self {
        self.node_lease = lease;
        self
    }

    /// Sets the server on which this leader runs, so that a format upgrade need not wait for its
    /// worker session.
    #[must_use]
    pub fn with_server_id(mut self, id: NodeId) -> Self {
        self.server_id = Some(id);
        self
    }

    /// Commits the first round, which upgrades the data format of a single-server cluster.
    /// [`Leader::run`] does this unless it was done before.
    ///
    /// # Errors
    /// When the commit fails; this leader must then be dropped.
    pub fn initialise(&mut self) -> BoxFuture<'_, Result<(), ControlError>> {
        Box::pin(async move {
            if !self.initialised {
                self.first_round().await?;
                self.initialised = true;
                global().add(&catalog::LEADER_TERMS, [], 1);
                transitions::initialise();
            }
            Ok(())
        })
    }

    /// Runs until `shutdown`, or until the store fails or another leader takes over.
    ///
    /// # Errors
    /// When it had to stop; every answer it gave is durable.
    pub fn run(
        mut self,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<(), ControlError>> {
        Box::pin(async move {
            self.initialise().await?;
            // These wait for nodes, which a round must never do.
            let mut background = JoinSet::new();
            background.spawn(autoscaler::run(self.control.clone()));
            background.spawn(retained_inputs::publish(self.control.clone()));
            background.spawn(volume_removal::run(self.control.clone()));
            background.spawn(services::announce_addresses(self.control.clone()));
            background.spawn(certificates::run(self.control.clone()));
            background.spawn(crate::activity::run(self.control.clone()));
            let result = self.run_rounds(shutdown).await;
            background.shutdown().await;
            result
        })
    }

    async fn run_rounds(&mut self, shutdown: CancellationToken) -> Result<(), ControlError> {
        let mut batch: Vec<Request> = Vec::new();
        loop {
            let until = self.next_wake().await;
            let control = self.control.clone();
            tokio::select! {
                n = self.requests.recv_many(&mut batch, ROUND) => if n == 0 { return Ok(()) },
                Some(job) = self.restores.recv() => self.restore(job).await?,
                () = control.shared.poke.notified() => {}
                () = tokio::time::sleep_until(until.into()) => {}
                () = self.leadership.lost() => {
                    let why = StoreError::NotLeader { leader: "another server".to_owned() };
                    return Err(ControlError::Store(why));
                }
                () = shutdown.cancelled() => return Ok(()),
            }
            self.check_leases();
            self.round(&mut batch).await?;
            while !batch.is_empty() {
                self.round(&mut batch).await?;
            }
        }
    }

    /// What a leader decides before all else.
    async fn first_round(&mut self) -> Result<(), ControlError> {
        let mut first = vec![Command::TakeOver];
        if self.control.read(|s| s.cluster().is_none()).await {
            let (ms, entropy) = self.control.mint();
            first.push(Command::Init {
                cluster: self.id.unwrap_or_else(|| Id::new(ms, entropy)),
            });
        }
        let requests = first.into_iter().map(|command| Request {
            proposal: command.into(),
            trace: None,
            answer: oneshot::channel().0,
        });
        self.round(&mut requests.collect()).await
    }

    /// When the loop has something to do by itself.
    async fn next_wake(&self) -> Instant {
        let now = self.control.now();
        let timer = self.control.read(State::next_timer).await;
        let timer = timer
            .into_iter()
            .chain(self.reconcile_queue.next_wake())
            .min();
        let timer = timer.map(|t| Instant::now() + Duration::from_millis(t.since(now).0));
        let lease = self.lease_checked + LEASE_CHECK;
        let others = timer.into_iter().chain(self.plan_again);
        others.fold(lease, Instant::min)
    }

    /// Queues what the leases say: late nodes are suspect, then offline.
    fn check_leases(&mut self) {
        let since = self.lease_checked.elapsed();
        if since < LEASE_CHECK {
            return;
        }
        self.lease_checked = Instant::now();
        // What nodes said while this leader did not listen waits to be read: they are not judged before that, but at the next look.
        let postpone = since >= HELD_UP && !self.held_up;
        self.held_up = postpone;
        if postpone {
            tracing::warn!(
                ms = since.as_millis(),
                "the leader stalled; postponing the node heartbeat check"
            );
            return;
        }
        let control = self.control.clone();
        let (started, lease) = (self.started, self.node_lease);
        tokio::spawn(async move {
            let now = control.steady();
            let late = control
                .read(|s| late_nodes(s, &control, lease, started, now))
                .await;
            for (id, state) in late {
                tracing::warn!(node = %id, %state, "node missed its heartbeats");
                if state == NodeState::Offline {
                    let runs = control.read(|s| s.node(id).map_or(0, prism_state::Node::tasks));
                    control.note_lost(id, runs.await.max(1));
                }
                if let Err(e) = control
                    .propose(Command::SetNodeState { id, state }, None)
                    .await
                {
                    tracing::warn!(node = %id, error = %e, "could not change a node's state");
                }
            }
        });
    }

    /// One round: decide, place, commit, answer, act. Takes from the front of `batch` what fits.
    async fn round(&mut self, batch: &mut Vec<Request>) -> Result<(), ControlError> {
        let shared = self.control.shared.clone();
        let now = shared.clock.now();
        let mut state = shared.state.write().await;
        state.set_time(now);
        let mut round = CommitRound::default();
        // Checked under the state lock, so that no server can join between check and upgrade.
        if self.can_upgrade_format(&state) {
            round.command(&mut state, &Command::UpgradeFormat, now);
        }
        let mut taken = 0;
        for request in batch.iter() {
            if round.bytes > ROUND_BYTES {
                break;
            }
            taken += 1;
            if let Some(why) = self.not_given_up(&state, &request.proposal.command) {
                round.answers.push(Err(why));
                continue;
            }
            let at = match request.proposal.command {
                // What a namespace owns is told from what an earlier one of its name did by the time in ids.
                Command::PutNamespace { .. } => shared.clock.for_ids(),
                _ => now,
            };
            round.propose(&mut state, request, at);
        }
        if state.next_timer().is_some_and(|t| t <= now) {
            round.command(&mut state, &Command::Tick, now);
        }
        self.reconcile_queue.observe(&state, &round.changes);
        let observed = round.changes.len();
        self.run_controllers(&mut state, &mut round, now);
        self.plan(&mut state, &mut round, now);
        // Last, for the deadlines in these requests were reckoned from the time before.
        if let Some(by) = shared.clock.follow() {
            round.command(&mut state, &Command::StepClock { by }, now.stepped(by));
            self.reconcile_queue.visit_all(&state);
        }
        self.reconcile_queue
            .observe(&state, &round.changes[observed..]);
        if !round.changes.is_empty() {
            let committed = self.commit(&round.changes, state.data_format()).await;
            if let Err(why) = &committed {
                // Before the state is given up: it holds what was not committed.
                shared.over.store(true, Ordering::SeqCst);
                if let Some(refusal) = undone(why) {
                    for request in batch.drain(..taken) {
                        // A caller that is gone does not change what was decided.
                        let _gone = request.answer.send(Err(refusal.clone()));
                    }
                }
            }
            committed?;
            self.control.record_activity(&state, &round.changes);
            self.control
                .change_services(|p| p.after_commit(&state, &round.changes, &round.actions));
        }
        drop(state);
        self.finish(round, batch.drain(..taken)).await;
        Ok(())
    }

    /// Visits a bounded number of the parents that have changed or are due.
    fn run_controllers(&mut self, state: &mut State, round: &mut CommitRound, now: TimeMs) {
        for parent in self.reconcile_queue.take_due(now, ROUND_PARENTS) {
            let _timer = Timer::start(&catalog::RECONCILE_DURATION, []);
            if let Some(time) = round.reconcile(state, parent, now) {
                self.reconcile_queue.wake_at(parent, time);
            }
        }
    }

    /// Places what waits, as far as one round goes.
    fn plan(&mut self, state: &mut State, round: &mut CommitRound, now: TimeMs) {
        self.plan_again = None;
        let is_any_behind = self.control.sessions().refresh_views(&mut self.views);
        if !prism_scheduler::has_work(state) {
            return;
        }
        let _timer = Timer::start(&catalog::PLACEMENT_DURATION, []);
        let plan = prism_scheduler::plan(state, &self.views, &self.placement);
        if prism_scheduler::is_cut(state, &plan, &self.placement) {
            self.plan_again = Some(Instant::now());
        } else if is_any_behind {
            self.plan_again = Some(Instant::now() + BEHIND);
        }
        if !plan.is_empty() {
            round.command(state, &Command::Assign(plan), now);
        }
    }

    /// Why a node that is to be given up is not: it was heard of after all since that was asked for, and its lease may have been renewed.
    fn not_given_up(&self, state: &State, command: &Command) -> Option<Rejection> {
        let Command::SetNodeState {
            id,
            state: NodeState::Offline,
        } = command
        else {
            return None;
        };
        let heard = self.control.heard(*id).unwrap_or_default();
        let silent = self.control.steady().since(heard.max(self.started)).0;
        let why = format!("node {id} was last seen {silent} ms ago, so it is not marked offline");
        let lease = state.offline_after(*id, self.node_lease);
        (silent < lease.0).then(|| Rejection::new(Reason::WrongState, why))
    }

    async fn commit(&self, changes: &[Change], format: DataFormat) -> Result<(), ControlError> {
        let mut write = Batch::new();
        for (key, value) in encode_batch(changes, format) {
            match value {
                Some(value) => write.puts.push((key.into(), value.into())),
                None => write.deletes.push(key.into()),
            }
        }
        let numbers = &self.control.shared.numbers;
        numbers
            .bytes
            .fetch_add(write.bytes() as u64, Ordering::Relaxed);
        let start = Instant::now();
        let store = &self.control.shared.store;
        store
            .commit(self.leadership.fence, write)
            .await
            .map_err(ControlError::Store)?;
        global().observe(&catalog::COMMIT_DURATION, [], start.elapsed());
        let us = u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX);
        numbers.commit_us.fetch_add(us, Ordering::Relaxed);
        numbers.rounds.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// After the commit: tells everyone.
    async fn finish(&self, round: CommitRound, requests: impl Iterator<Item = Request>) {
        global().merge(&round.metrics);
        self.control.shared.traces.extend(&round.traced);
        let numbers = &self.control.shared.numbers;
        let refused = round.answers.iter().filter(|a| a.is_err()).count() as u64;
        numbers
            .commands
            .fetch_add(round.answers.len() as u64 - refused, Ordering::Relaxed);
        numbers.rejected.fetch_add(refused, Ordering::Relaxed);
        // Before the answers: a node goes on with a job once the failure in it is acknowledged.
        let (stops, actions): (Vec<_>, _) = round.actions.into_iter().partition(ends_for_failures);
        self.control.act(stops, &[]).await;
        let answers: Vec<ProposalReply> = requests.map(|r| r.answer).zip(round.answers).collect();
        for (sender, answer) in answers {
            // A caller that is gone does not change what was decided.
            let _gone = sender.send(answer);
        }
        if !round.changes.is_empty() {
            self.control.shared.changed.send_modify(|n| *n += 1);
            for change in &round.changes {
                match change {
                    Change::Instance(record) => {
                        self.control.shared.waits.changed(record.id.0);
                        if let Parent::Workload { id, .. } = record.parent {
                            self.control.shared.waits.changed(id.0);
                        }
                    }
                    Change::InstanceRemoved(id) => self.control.shared.waits.changed(id.0),
                    Change::Workload(record) => self.control.shared.waits.changed(record.id.0),
                    Change::WorkloadRemoved(id) => {
                        self.control.shared.waits.changed(id.0);
                        self.control.shared.revisions_changed.notify_one();
                    }
                    Change::Schedule(record) => self.control.hold_scheduled_run(record),
                    Change::Revision(..)
                    | Change::RevisionRemoved(..)
                    | Change::ScheduledSpec(..)
                    | Change::ScheduleRemoved(_) => {
                        self.control.shared.revisions_changed.notify_one();
                    }
                    Change::Job(record) => self.control.shared.waits.changed(record.id.0),
                    Change::Denied(_)
                    | Change::DeniedRemoved(_)
                    | Change::Member(_)
                    | Change::MemberRemoved(_)
                    | Change::Server(_)
                    | Change::Rotation(_)
                    | Change::Gossip(_) => {
                        self.control.shared.admission.send_modify(|n| *n += 1);
                    }
                    _ => {}
                }
            }
        }
        if round.releases_volumes {
            self.control.shared.volumes_released.notify_one();
        }
        self.control.act(actions, &round.over).await;
    }
}

fn ends_for_failures(action: &Action) -> bool {
    matches!(action, Action::StopTasks { reason, .. } if *reason == Reason::TooManyFailures)
}

/// What one round has decided so far.
#[derive(Default)]
struct CommitRound {
    changes: Vec<Change>,
    actions: Vec<Action>,
    answers: Vec<Result<Reply, Rejection>>,
    over: Vec<JobId>,
    releases_volumes: bool,
    /// Published only if the round commits.
    metrics: Registry,
    traced: Vec<(Id, TraceContext)>,
    bytes: usize,
}

impl CommitRound {
    fn propose(&mut self, state: &mut State, request: &Request, now: TimeMs) {
        let _timer = Timer::start(&catalog::APPLY_DURATION, []);
        self.bytes += size_of(&request.proposal.command);
        let decided = prism_state::propose(state, &request.proposal, now);
        let answer = decided.map(|changes| {
            if let Some(context) = request.trace {
                for change in &changes.changes {
                    let work = traces::requested_work(state, change);
                    self.traced.extend(work.map(|id| (id, context)));
                }
            }
            self.take(state, changes.changes, changes.actions);
            changes.reply
        });
        self.answers.push(answer);
    }

    fn command(&mut self, state: &mut State, command: &Command, now: TimeMs) {
        match prism_state::decide(state, command, now) {
            Ok(changes) => self.take(state, changes.changes, changes.actions),
            Err(e) => {
                tracing::error!(error = %e, ?command, "an internal command from the leader was rejected")
            }
        }
    }

    /// Applies a controller's commands, and returns the time of the parent's next visit.
    fn reconcile(&mut self, state: &mut State, parent: ParentId, now: TimeMs) -> Option<TimeMs> {
        let reconciled = prism_controllers::reconcile(state, parent, now);
        for command in &reconciled.commands {
            if volume_removal::defers(state, command) {
                self.releases_volumes = true;
                continue;
            }
            match prism_state::decide(state, command, now) {
                Ok(changes) => self.take(state, changes.changes, changes.actions),
                Err(error) => {
                    tracing::warn!(%error, ?command, "a controller command was rejected; retrying");
                    return Some(now.after(RETRY_DELAY));
                }
            }
        }
        reconciled.wake_at
    }

    fn take(&mut self, state: &mut State, changes: Vec<Change>, actions: Vec<Action>) {
        transitions::count(state, &changes, &self.metrics);
        state.apply(&changes);
        for change in &changes {
            match change {
                Change::Job(record) if record.state.is_final() => self.over.push(record.id),
                Change::JobRemoved(job) => {
                    self.bytes += usize::try_from(job.keys() * KEY_BYTES).unwrap_or(ROUND_BYTES);
                }
                _ => {}
            }
        }
        self.changes.extend(changes);
        self.actions.extend(actions);
    }
}

/// What to answer when what keeps the store has refused a commit and says that nothing of it was done.
fn undone(why: &ControlError) -> Option<Rejection> {
    let ControlError::Store(error) = why else {
        return None;
    };
    let reason = match error {
        StoreError::Full { .. } => Reason::Pressure,
        StoreError::Unavailable { .. } => Reason::NotLeader,
        _ => return None,
    };
    let message = format!("{error}; running work continues");
    Some(Rejection::retryable(reason, message))
}

/// Roughly what a command adds to a commit.
fn size_of(command: &Command) -> usize {
    match command {
        Command::SubmitJob(s) | Command::ExtendSweep { to: s, .. } => {
            4096 + s.blobs.iter().map(|(_, b)| b.len()).sum::<usize>() + spec_size(&s.spec)
        }
        Command::Finished { results, .. } => results
            .iter()
            .map(|r| 64 + r.result.as_ref().map_or(0, |t| t.len()) + r.stderr_tail.len())
            .sum(),
        Command::RetryWith { spec, .. } => 4096 + spec_size(spec),
        _ => 256,
    }
}

fn spec_size(spec: &prism_spec::JobSpec) -> usize {
    match &spec.work {
        prism_spec::Work::Map { lines, .. } => lines.bytes() + 4 * lines.len(),
        prism_spec::Work::List { tasks } => tasks.len() * 128,
        prism_spec::Work::Sweep(sweep) => {
            let points = sweep.plan().into_iter().flat_map(|plan| &plan.points);
            1024 + points.map(String::len).sum::<usize>()
        }
        prism_spec::Work::Array { .. } => 1024,
    }
}

/// Nodes whose state is better than their lease allows.
fn late_nodes(
    state: &State,
    control: &Control,
    lease: Millis,
    started: TimeMs,
    now: TimeMs,
) -> Vec<(NodeId, NodeState)> {
    let mut late = Vec::new();
    let heard_of = control.all_heard();
    for node in state.nodes() {
        let record = node.record();
        let heard = heard_of.get(&record.id).copied();
        let heard = heard.unwrap_or_default().max(started);
        let want = match now.since(heard).0 {
            silent if silent < lease.0 * 2 / 5 => continue,
            silent if silent < state.offline_after(record.id, lease).0 => NodeState::Suspect,
            _ => NodeState::Offline,
        };
        if record.state < want {
            late.push((record.id, want));
        }
    }
    late
}

impl Control {
    /// What the scheduler is told of the nodes that have a session.
    pub(crate) fn views(&self) -> BTreeMap<NodeId, NodeView> {
        self.sessions()
            .iter()
            .map(|(id, s)| (*id, s.view()))
            .collect()
    }
}
