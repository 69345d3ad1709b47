//! Tracks the parents that need a visit because they changed or their timer is due.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prism_state::{Change, InstanceRecord, Parent, State};
use prism_types::TimeMs;

use crate::ParentId;

/// A first-in, first-out queue of parents without duplicates, with one timer per parent.
#[derive(Clone, Debug, Default)]
pub struct ReconcileQueue {
    ready: VecDeque<ParentId>,
    queued: BTreeSet<ParentId>,
    timers: BTreeSet<(TimeMs, ParentId)>,
    timer_of: BTreeMap<ParentId, TimeMs>,
}

impl ReconcileQueue {
    /// Queues every parent. Call this for a new leader and after a clock jump.
    pub fn visit_all(&mut self, state: &State) {
        for workload in state.workloads() {
            self.push(ParentId::Workload(workload.id));
        }
    }

    /// Queues the parents that `changes` affect. `state` already includes the changes.
    pub fn observe(&mut self, state: &State, changes: &[Change]) {
        if state.workloads().next().is_none() {
            *self = Self::default();
            return;
        }
        for change in changes {
            match change {
                Change::Workload(workload) => self.push(ParentId::Workload(workload.id)),
                Change::Instance(instance) => self.push_parent_of(instance),
                // A drain may have started or been cancelled.
                Change::Node(node) => {
                    let ids = state.node(node.id).into_iter().flat_map(|n| n.instances());
                    for instance in ids.filter_map(|id| state.instance(*id)) {
                        self.push_parent_of(instance);
                    }
                }
                _ => {}
            }
        }
    }

    /// Removes and returns up to `limit` parents that need a visit, and cancels their timers.
    pub fn take_due(&mut self, now: TimeMs, limit: usize) -> Vec<ParentId> {
        while let Some(&(time, parent)) = self.timers.first()
            && time <= now
        {
            self.cancel_timer(parent);
            self.push(parent);
        }
        let count = limit.min(self.ready.len());
        let due: Vec<ParentId> = self.ready.drain(..count).collect();
        for parent in &due {
            self.queued.remove(parent);
            self.cancel_timer(*parent);
        }
        due
    }

    /// Schedules a visit at `time`, unless an earlier one is scheduled.
    pub fn wake_at(&mut self, parent: ParentId, time: TimeMs) {
        if self.timer_of.get(&parent).is_none_or(|set| time < *set) {
            self.cancel_timer(parent);
            self.timer_of.insert(parent, time);
            self.timers.insert((time, parent));
        }
    }

    /// When the next visit is due. Time 0 means that a parent is already waiting.
    pub fn next_wake(&self) -> Option<TimeMs> {
        if self.ready.is_empty() {
            self.timers.first().map(|(time, _)| *time)
        } else {
            Some(TimeMs(0))
        }
    }

    fn push(&mut self, parent: ParentId) {
        if self.queued.insert(parent) {
            self.ready.push_back(parent);
        }
    }

    fn push_parent_of(&mut self, instance: &InstanceRecord) {
        match instance.parent {
            Parent::Sandbox => {}
            Parent::Workload { id, .. } => self.push(ParentId::Workload(id)),
        }
    }

    fn cancel_timer(&mut self, parent: ParentId) {
        if let Some(time) = self.timer_of.remove(&parent) {
            self.timers.remove(&(time, parent));
        }
    }
}
