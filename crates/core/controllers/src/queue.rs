//! Tracks the parents that need a visit because they changed or their timer is due.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prism_state::{
    AccessChange, AgentStateChange, Change, ClusterChange, InstanceChange, InstanceRecord,
    JobChange, Parent, ScheduleRecordChange, State, WorkloadRecord, WorkloadRecordChange,
};
use prism_types::{Millis, Name, TimeMs, WorkloadId};

use crate::{ParentId, agent, pool};

/// A visit to an agent or its job is cheap, so a round makes this many for each other visit.
const AGENT_VISITS: usize = 16;

/// A visit reads all of a parent's instances, so the next one waits a millisecond for each this
/// many. Visits then take a fixed share of the leader's time, however often instances report.
const INSTANCES_PER_MILLISECOND: usize = 100;

/// A burst of reports stretches that wait by one interval for each this many changes since the
/// previous visit, up to [`STRETCH_MAX`] intervals. A rollout that takes one step at a time keeps its pace.
const CHANGES_PER_STRETCH: u64 = 8;
const STRETCH_MAX: u64 = 8;

/// The rate limit of a large parent.
#[derive(Clone, Copy, Debug, Default)]
struct VisitPace {
    interval: Millis,
    not_before: TimeMs,
    /// Whether a change has already scheduled the next visit.
    is_scheduled: bool,
    /// The changes since the previous visit.
    changes: u64,
}

/// A first-in, first-out queue of parents without duplicates, with one timer per parent.
#[derive(Clone, Debug, Default)]
pub struct ReconcileQueue {
    ready: VecDeque<ParentId>,
    /// Separate, so that many agents cannot delay a workload.
    ready_agents: VecDeque<ParentId>,
    queued: BTreeSet<ParentId>,
    timers: BTreeSet<(TimeMs, ParentId)>,
    timer_of: BTreeMap<ParentId, TimeMs>,
    paces: BTreeMap<ParentId, VisitPace>,
    /// Workloads that a change of any node can affect.
    per_node: BTreeSet<WorkloadId>,
    /// Workloads that wait for their dependencies to start or their dependents to stop.
    waiting: BTreeSet<WorkloadId>,
}

impl ReconcileQueue {
    /// Queues every parent. Call this for a new leader and after a clock jump.
    pub fn visit_all(&mut self, state: &State) {
        self.paces.clear();
        if state.pools().len() > 0 {
            self.push(ParentId::Pools);
        }
        agent::all_parents(state).for_each(|parent| self.push(parent));
        for schedule in state.schedules() {
            self.push(ParentId::Schedule(schedule.id));
        }
        for workload in state.workloads() {
            if workload.policy.per_node {
                self.per_node.insert(workload.id);
            }
            self.track_waiting(state, workload);
            self.push(ParentId::Workload(workload.id));
        }
    }

    /// Queues the parents that `changes` affect. `state` already includes the changes.
    pub fn observe(&mut self, state: &State, changes: &[Change]) {
        if state.workloads().next().is_none()
            && state.schedules().next().is_none()
            && state.agents().is_empty()
            && state.pools().len() == 0
        {
            *self = Self::default();
            return;
        }
        if state.pools().len() > 0 && changes.iter().any(pool::is_affected_by) {
            self.wake_at(ParentId::Pools, state.time().after(pool::RECONCILE_DELAY));
        }
        if changes.iter().any(|it| matches!(it, Change::Allowance(_))) {
            self.visit_all(state);
        }
        self.wake_waiting(state, changes);
        let mut nodes_changed = false;
        for change in changes {
            match change {
                Change::Workload(WorkloadRecordChange::Put(workload)) => {
                    if workload.policy.per_node {
                        self.per_node.insert(workload.id);
                    } else {
                        self.per_node.remove(&workload.id);
                    }
                    self.track_waiting(state, workload);
                    self.push_changed(state, workload.id);
                }
                Change::Workload(WorkloadRecordChange::Removed(id)) => {
                    self.per_node.remove(id);
                    self.waiting.remove(id);
                    self.paces.remove(&ParentId::Workload(*id));
                }
                Change::Schedule(ScheduleRecordChange::Put(schedule)) => {
                    self.push(ParentId::Schedule(schedule.id))
                }
                Change::Schedule(ScheduleRecordChange::Removed(id)) => {
                    self.cancel_timer(ParentId::Schedule(*id))
                }
                Change::Agent(AgentStateChange::Table(change)) => agent::affected(state, change)
                    .into_iter()
                    .for_each(|parent| self.push(parent)),
                Change::Access(AccessChange::Secret(_) | AccessChange::SecretRemoved(..)) => {
                    agent::with_stale_secrets(state).for_each(|parent| self.push(parent))
                }
                Change::Agent(AgentStateChange::JobUsage(job, _)) => {
                    self.push(ParentId::AgentJob(*job))
                }
                Change::Job(JobChange::Put(job)) if state.agent_job_change(job.id).is_some() => {
                    self.push(ParentId::AgentJob(job.id))
                }
                Change::Cluster(ClusterChange::NodeRemoved(_)) => nodes_changed = true,
                Change::Instance(InstanceChange::Put(instance)) => {
                    self.push_parent_of(state, instance)
                }
                // A drain may have started or been cancelled.
                Change::Cluster(ClusterChange::Node(node)) => {
                    nodes_changed = true;
                    let ids = state.node(node.id).into_iter().flat_map(|n| n.instances());
                    for instance in ids.filter_map(|id| state.instance(*id)) {
                        self.push_parent_of(state, instance);
                    }
                }
                _ => {}
            }
        }
        if nodes_changed {
            for id in self.per_node.clone() {
                self.push_changed(state, id);
            }
        }
    }

    /// Removes and returns up to `limit` parents that need a visit, and cancels their timers.
    /// Agents and their jobs have a separate, higher limit.
    pub fn take_due(&mut self, now: TimeMs, limit: usize) -> Vec<ParentId> {
        while let Some(&(time, parent)) = self.timers.first()
            && time <= now
        {
            self.cancel_timer(parent);
            self.push(parent);
        }
        let count = limit.min(self.ready.len());
        let agents = limit
            .saturating_mul(AGENT_VISITS)
            .min(self.ready_agents.len());
        let due: Vec<ParentId> = self
            .ready_agents
            .drain(..agents)
            .chain(self.ready.drain(..count))
            .collect();
        for parent in &due {
            self.queued.remove(parent);
            self.cancel_timer(*parent);
            if let Some(pace) = self.paces.get_mut(parent) {
                let changes = std::mem::take(&mut pace.changes);
                let stretch = (changes / CHANGES_PER_STRETCH).clamp(1, STRETCH_MAX);
                pace.not_before = now.after(Millis(pace.interval.0 * stretch));
                pace.is_scheduled = false;
            }
        }
        due
    }

    /// Schedules a visit at `time`, unless an earlier one is scheduled. A large parent's visit may
    /// be slightly later.
    pub fn wake_at(&mut self, parent: ParentId, time: TimeMs) {
        let time = self
            .paces
            .get(&parent)
            .map_or(time, |pace| time.max(pace.not_before));
        if self.timer_of.get(&parent).is_none_or(|set| time < *set) {
            self.cancel_timer(parent);
            self.timer_of.insert(parent, time);
            self.timers.insert((time, parent));
        }
    }

    /// When the next visit is due. Time 0 means that a parent is already waiting.
    pub fn next_wake(&self) -> Option<TimeMs> {
        if self.queued.is_empty() {
            self.timers.first().map(|(time, _)| *time)
        } else {
            Some(TimeMs(0))
        }
    }

    fn track_waiting(&mut self, state: &State, workload: &WorkloadRecord) {
        let waits = match workload.deleting {
            true => state.stack_of(workload).is_some(),
            false => workload.rollout.awaits_dependencies,
        };
        if waits {
            self.waiting.insert(workload.id);
        } else {
            self.waiting.remove(&workload.id);
        }
    }

    fn wake_waiting(&mut self, state: &State, changes: &[Change]) {
        if self.waiting.is_empty() {
            return;
        }
        let mut changed: BTreeSet<(&Name, &Name)> = BTreeSet::new();
        let mut is_any_deleting = false;
        for change in changes {
            let workload = match change {
                Change::Workload(WorkloadRecordChange::Put(workload)) => Some(&**workload),
                Change::Instance(InstanceChange::Put(instance)) => state.workload_of(instance),
                _ => None,
            };
            changed.extend(workload.map(|w| (&w.namespace, &w.name)));
            is_any_deleting |= workload.is_some_and(|w| w.deleting);
        }
        if changed.is_empty() {
            return;
        }
        let is_affected = |w: &&WorkloadRecord| match state.workload_spec(w.id) {
            Some(spec) if !w.deleting => spec
                .service
                .depends_on
                .iter()
                .any(|on| changed.contains(&(&w.namespace, &on.workload))),
            _ => is_any_deleting,
        };
        let affected: Vec<WorkloadId> = self
            .waiting
            .iter()
            .filter_map(|id| state.workload(*id))
            .filter(is_affected)
            .map(|w| w.id)
            .collect();
        for id in affected {
            self.push_changed(state, id);
        }
    }

    fn push(&mut self, parent: ParentId) {
        if self.queued.insert(parent) {
            match parent {
                ParentId::Agent(_) | ParentId::AgentJob(_) => self.ready_agents.push_back(parent),
                _ => self.ready.push_back(parent),
            }
        }
    }

    fn push_changed(&mut self, state: &State, id: WorkloadId) {
        let parent = ParentId::Workload(id);
        if let Some(pace) = self.paces.get_mut(&parent) {
            pace.changes += 1;
        }
        if self.queued.contains(&parent)
            || self
                .paces
                .get(&parent)
                .is_some_and(|pace| pace.is_scheduled)
        {
            return;
        }
        // Counting is linear too, but happens only once between two visits.
        let interval = state.instances_of(id).count() / INSTANCES_PER_MILLISECOND;
        if interval == 0 {
            self.paces.remove(&parent);
            return self.push(parent);
        }
        let pace = self.paces.entry(parent).or_default();
        pace.interval = Millis(interval as u64);
        pace.is_scheduled = true;
        self.wake_at(parent, TimeMs(0));
    }

    fn push_parent_of(&mut self, state: &State, instance: &InstanceRecord) {
        match instance.parent {
            Parent::Sandbox | Parent::Build { .. } => {}
            Parent::Agent { id, queue } => {
                self.push(ParentId::Agent(id));
                if state.agent_backlog(queue).next().is_some() {
                    self.push(ParentId::AgentBacklog(queue));
                }
            }
            Parent::Workload { id, .. } => self.push_changed(state, id),
        }
    }

    fn cancel_timer(&mut self, parent: ParentId) {
        if let Some(time) = self.timer_of.remove(&parent) {
            self.timers.remove(&(time, parent));
        }
    }
}
