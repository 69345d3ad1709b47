//! Runs one round of the leader loop: applies queued proposals, fires timers, runs controllers and
//! schedules work. The caller (the host) then commits all resulting changes together.

use std::collections::BTreeMap;

use prism_controllers::{ParentId, RETRY_DELAY, ReconcileQueue};
use prism_scheduler::NodeView;
use prism_state::{
    AccessCommand, ClusterCommand, ColdCommand, Command, CoolingPolicy, DataFormat, JobCommand,
    Proposal, Reply, State, WorkloadCommand,
};
use prism_types::{Id, LEASE, Millis, NodeId, NodeState, Rejection, TimeMs};

use super::cooling::{BatchOutcome, CoolingTimer};
use super::evictions::{FrozenEvictor, spare_tasks};
use super::leases::{LeaseTimer, require_expired};
use super::{LeaseCheck, RoundHost, RoundOutcome, RoundStage};

/// Maximum number of proposals in one round.
pub const ROUND_PROPOSALS_MAX: usize = 1024;
/// Delay before scheduling again while a node's outbox is congested. No event signals that it has drained.
const REPLAN_DELAY: Millis = Millis(10);

/// The settings of a leader's rounds.
#[derive(Clone, Copy, Debug)]
pub struct RoundConfig {
    /// A node that is silent for this long is marked offline.
    pub node_lease: Millis,
    /// Maximum number of parent objects, such as workloads, to reconcile in one round.
    pub max_reconciles: usize,
    /// The scheduler's weights and limits.
    pub scheduler: prism_scheduler::Config,
    /// When finished jobs and idle agents leave memory.
    pub cooling: CoolingPolicy,
}

impl Default for RoundConfig {
    fn default() -> Self {
        Self {
            node_lease: LEASE,
            max_reconciles: 16,
            scheduler: prism_scheduler::Config::default(),
            cooling: CoolingPolicy::default(),
        }
    }
}

/// The commands that a new leader proposes first. `cluster` is used only if there is no id yet.
pub fn first_commands(state: &State, cluster: Id) -> Vec<Command> {
    let mut commands = vec![Command::Cluster(ClusterCommand::TakeOver)];
    if state.cluster().is_none() {
        commands.push(Command::Cluster(ClusterCommand::Init { cluster }));
    }
    commands
}

/// Runs rounds, and holds the leader's in-memory state between them.
#[derive(Debug)]
pub struct RoundRunner {
    /// The lease duration and the reconciliation limit.
    pub config: RoundConfig,
    /// The scheduler's view of each node. Cached so that a round reads only the sessions that changed.
    views: BTreeMap<NodeId, NodeView>,
    reconcile_queue: ReconcileQueue,
    /// The monotonic time at which to run the scheduler again even if nothing changes.
    replan_at: Option<TimeMs>,
    lease_timer: LeaseTimer,
    evictor: FrozenEvictor,
    cooling: CoolingTimer,
}

impl RoundRunner {
    /// Creates the runner for a new leader, with every parent object queued for reconciliation.
    pub fn new(state: &State, config: RoundConfig, steady: TimeMs) -> Self {
        let mut reconcile_queue = ReconcileQueue::default();
        reconcile_queue.visit_all(state);
        Self {
            config,
            views: BTreeMap::new(),
            reconcile_queue,
            replan_at: None,
            lease_timer: LeaseTimer::new(steady),
            evictor: FrozenEvictor::default(),
            cooling: CoolingTimer::default(),
        }
    }

    /// How long the host may wait before the next round if no request arrives.
    pub fn idle_time(&self, state: &State, now: TimeMs, steady: TimeMs) -> Millis {
        let timers = [state.next_timer(), self.reconcile_queue.next_wake()];
        let waits = timers.into_iter().flatten().map(|at| at.since(now));
        waits
            .chain(self.replan_at.map(|at| at.since(steady)))
            .chain(self.cooling.wait(state, self.config.cooling, now, steady))
            .fold(self.lease_timer.due().since(steady), Ord::min)
    }

    /// Whether to look for [`super::late_nodes`]. Call this whenever the loop wakes.
    pub fn poll_leases(&mut self, steady: TimeMs) -> LeaseCheck {
        self.lease_timer.poll(steady)
    }

    /// Decides one round and applies it to `state`. Takes as many of the first `requests` as fit.
    pub fn run<H: RoundHost>(
        &mut self,
        state: &mut State,
        host: &mut H,
        requests: &[H::Request],
        now: TimeMs,
    ) -> RoundOutcome {
        state.set_time(now);
        state.release_cold();
        let mut round = Round {
            state,
            host,
            now,
            outcome: RoundOutcome::default(),
        };
        // Checked within the round, so that no server can join between check and upgrade.
        if round.state.data_format() < DataFormat::CURRENT
            && round.host.can_upgrade_format(round.state)
        {
            round.execute(
                RoundStage::Maintenance,
                &Command::Cluster(ClusterCommand::UpgradeFormat),
            );
        }
        for request in requests.iter().take(ROUND_PROPOSALS_MAX) {
            if round.outcome.is_full() {
                break;
            }
            let response = round.propose(request, self.config.node_lease);
            round.outcome.answers.push(response);
        }
        if !round.outcome.is_overfull() && round.state.next_timer().is_some_and(|t| t <= now) {
            round.execute(
                RoundStage::Maintenance,
                &Command::Cluster(ClusterCommand::Tick),
            );
        }
        let queue = &mut self.reconcile_queue;
        queue.observe(round.state, &round.outcome.changes);
        let observed = round.outcome.changes.len();
        for parent in queue.take_due(now, self.config.max_reconciles) {
            if let Some(time) = round.reconcile(parent) {
                queue.wake_at(parent, time);
            }
        }
        self.replan_at = round.schedule(&mut self.views, &self.config.scheduler, &mut self.evictor);
        round.cool(&mut self.cooling, self.config.cooling);
        // Last, because the deadlines in this round's requests were computed before the jump.
        if let Some(by) = round.host.follow_clock() {
            round.now = now.stepped(by);
            round.execute(
                RoundStage::Maintenance,
                &Command::Cluster(ClusterCommand::StepClock { by }),
            );
            queue.visit_all(round.state);
        }
        queue.observe(round.state, &round.outcome.changes[observed..]);
        round.outcome
    }
}

struct Round<'a, H> {
    state: &'a mut State,
    host: &'a mut H,
    now: TimeMs,
    outcome: RoundOutcome,
}

impl<H: RoundHost> Round<'_, H> {
    fn propose(&mut self, request: &H::Request, node_lease: Millis) -> Result<Reply, Rejection> {
        let proposal: &Proposal = request.as_ref();
        let command = &proposal.command;
        if let Command::Cluster(ClusterCommand::SetNodeState {
            id,
            state: NodeState::Offline,
        }) = command
        {
            require_expired(self.state, *id, node_lease, self.host.silence(*id))?;
        }
        let now = match command {
            // Use the ID clock: timestamps in IDs distinguish a namespace's objects from those of
            // an earlier namespace with the same name.
            Command::Access(AccessCommand::PutNamespace { .. }) => self.host.id_time(),
            _ => self.now,
        };
        let stage = RoundStage::Proposal;
        let _timer = self.host.timer(stage);
        self.outcome.reserve(command);
        let decided = self.host.propose(self.state, request, now)?;
        self.host
            .apply(self.state, stage, command, &decided.changes);
        Ok(self.outcome.record(decided))
    }

    /// Applies one of the leader's own commands. Returns whether the state machine accepted it.
    fn execute(&mut self, stage: RoundStage, command: &Command) -> bool {
        match prism_state::decide(self.state, command, self.now) {
            Ok(decided) => {
                self.host
                    .apply(self.state, stage, command, &decided.changes);
                self.outcome.record(decided);
                true
            }
            Err(error) => {
                self.host.rejected(stage, command, &error);
                false
            }
        }
    }

    /// Runs the controller for `parent` and applies its commands. Returns when to reconcile it next.
    fn reconcile(&mut self, parent: ParentId) -> Option<TimeMs> {
        let _timer = self.host.timer(RoundStage::Controller);
        let reconciled = self.host.reconcile(self.state, parent, self.now);
        for command in &reconciled.commands {
            if self.outcome.is_overfull() {
                return Some(self.now);
            }
            if awaits_volume_removal(self.state, command) {
                self.outcome.releases_volumes = true;
            } else if !self.execute(RoundStage::Controller, command) {
                return Some(self.now.after(RETRY_DELAY));
            }
        }
        reconciled.wake_at
    }

    /// Moves a batch of idle records out of memory, if one is due.
    fn cool(&mut self, timer: &mut CoolingTimer, policy: CoolingPolicy) {
        let (now, steady) = (self.now, self.host.steady_time());
        if timer.wait(self.state, policy, now, steady) != Some(Millis(0)) {
            return;
        }
        let before = self.outcome.changes.len();
        self.execute(RoundStage::Maintenance, &ColdCommand::Cool(policy).into());
        let outcome = match self.state.next_cooling(policy) {
            _ if self.outcome.changes.len() == before => BatchOutcome::NoProgress,
            Some(due) if due <= now => BatchOutcome::MoreDue,
            _ => BatchOutcome::Done,
        };
        timer.finish_batch(outcome, policy.after, steady);
    }

    /// Schedules pending work. Returns the monotonic time at which another pass may schedule more.
    fn schedule(
        &mut self,
        views: &mut BTreeMap<NodeId, NodeView>,
        config: &prism_scheduler::Config,
        evictor: &mut FrozenEvictor,
    ) -> Option<TimeMs> {
        let any_congested = self.host.refresh_views(views);
        if !prism_scheduler::has_work(self.state) {
            return None;
        }
        let _timer = self.host.timer(RoundStage::Placement);
        let mut plan = prism_scheduler::plan(self.state, views, config);
        spare_tasks(self.state, views, config, &mut plan);
        let replan_at = match prism_scheduler::is_truncated(self.state, &plan, config) {
            true => Some(self.host.steady_time()),
            false => any_congested.then(|| self.host.steady_time().after(REPLAN_DELAY)),
        };
        if !plan.is_empty() {
            self.execute(
                RoundStage::Placement,
                &Command::Job(JobCommand::Assign(plan)),
            );
        }
        let (evictions, check_at) =
            evictor.check(self.state, views, config, self.host.steady_time());
        for command in &evictions {
            self.execute(RoundStage::Controller, command);
        }
        replan_at.into_iter().chain(check_at).min()
    }
}

/// Whether the host must remove data from nodes first, and then propose this command itself.
fn awaits_volume_removal(state: &State, command: &Command) -> bool {
    matches!(command, Command::Workload(WorkloadCommand::Remove { id }) if state.workload(*id).is_some_and(|w| w.remove_volumes || state.has_stored_disks(*id)))
}
