//! Delays the stop of an instance until the dependents that are leaving too have exited.

use std::collections::BTreeMap;

use prism_state::{DrainStage, InstanceRecord, WorkloadRecord};
use prism_types::{
    DesiredState, GRACE, InstanceRole, InstanceState, Millis, NodeId, RolloutPhase, TimeMs,
};

use super::strategy::share_writable_mount;
use super::{PENDING_WAIT, WorkloadReconciler, is_rolling_out, revision_of, slot_of};

/// Interval between checks, because the exit of another workload's instance causes no visit.
const EXIT_POLL: Millis = Millis(250);

/// Answers that a visit computes at most once.
#[derive(Default)]
pub(super) struct StopWaits {
    has_leaving_dependents: Option<bool>,
    by_draining_node: BTreeMap<NodeId, bool>,
    /// Whether the visit waits for an instance of another workload to exit.
    pub(super) is_waiting: bool,
}

impl WorkloadReconciler<'_> {
    /// Whether `instance` must keep running for now. If so, requests another visit.
    pub(super) fn must_outlast_dependents(&mut self, instance: &InstanceRecord) -> bool {
        instance.role == InstanceRole::Replica
            && instance.state == InstanceState::Running
            && !instance.disconnected
            && (self.awaits_dependents() || self.awaits_drained_dependents(instance))
    }

    /// Whether a dependent on any node is about to exit.
    pub(super) fn awaits_dependents(&mut self) -> bool {
        let known = self.stop_waits.has_leaving_dependents;
        let waits = known.unwrap_or_else(|| self.has_leaving_dependents());
        self.stop_waits.has_leaving_dependents = Some(waits);
        self.poll_if(waits)
    }

    fn has_leaving_dependents(&self) -> bool {
        let (dependents, order) = self.state.workload_dependents(self.workload);
        let awaits_updates = !dependents.is_empty() && self.can_outlast_updates();
        let mut leaving = Vec::new();
        for dependent in dependents {
            let stops_all = dependent.deleting
                || dependent.stopped
                || (dependent.replicas == 0 && !dependent.policy.per_node);
            let is_leaving = |i: &InstanceRecord| {
                // Ignoring newer instances keeps a dependent that scales constantly from blocking this workload.
                let is_stopping =
                    i.state == InstanceState::Stopping && i.created <= self.workload.updated;
                let is_replaced = awaits_updates
                    && is_rolling_out(dependent)
                    && revision_of(i) != dependent.revision
                    && !self.is_needed_by_target(dependent);
                i.may_be_running() && (stops_all || is_stopping || is_replaced)
            };
            if self.state.instances_of(dependent.id).any(is_leaving) {
                leaving.push(dependent.qualified_name());
            }
        }
        order
            .held_by(&leaving)
            .contains(&self.workload.qualified_name())
    }

    /// Such a rollout waits for this workload, and would never finish while it is being deleted.
    fn is_needed_by_target(&self, dependent: &WorkloadRecord) -> bool {
        self.state.workload_spec(dependent.id).is_some_and(|spec| {
            spec.service
                .depends_on
                .iter()
                .any(|on| on.workload == self.workload.name)
        })
    }

    /// A service that has left its stack's file serves the old revisions of its dependents until
    /// they are replaced, unless the remaining services cannot be updated while it runs.
    fn can_outlast_updates(&self) -> bool {
        let state = self.state;
        let Some(stack) = state
            .origin_stack(self.workload)
            .filter(|stack| self.workload.deleting && !stack.deleting)
        else {
            return false;
        };
        let members = || stack.services.values().filter_map(|id| state.workload(*id));
        let has_needed_volume = |removed: &WorkloadRecord| {
            state.workload_spec(removed.id).is_some_and(|old| {
                members()
                    .filter_map(|member| state.workload_spec(member.id))
                    .any(|new| share_writable_mount(old, new))
            })
        };
        let lacks_capacity = members()
            .flat_map(|member| state.instances_of(member.id))
            .any(|i| {
                i.state == InstanceState::Pending && i.created.after(PENDING_WAIT) <= self.now
            });
        if lacks_capacity || has_needed_volume(self.workload) {
            return false;
        }
        // These must stop instances for the update to finish, and they wait for their dependents.
        let updated = members().filter(|member| {
            matches!(
                member.rollout.phase,
                RolloutPhase::Hook | RolloutPhase::Rolling
            )
        });
        let removed = state
            .workloads_being_deleted()
            .filter(|other| other.namespace == stack.namespace && has_needed_volume(other));
        !updated.chain(removed).any(|other| {
            let (dependents, _) = state.workload_dependents(other);
            dependents.iter().any(|it| it.id == self.workload.id)
        })
    }

    fn awaits_drained_dependents(&mut self, instance: &InstanceRecord) -> bool {
        let (state, workload) = (self.state, self.workload);
        let Some(node) = self.node_of(instance) else {
            return false;
        };
        let Some(drain) = node.record().drain else {
            return false;
        };
        // Before the deadline a drain may never finish, so it must not block a user's change or a repair.
        let is_due = drain.phase == DrainStage::Stopping;
        if !is_due
            && (workload.deleting
                || workload.stopped
                || (!workload.policy.per_node && slot_of(instance) >= workload.replicas)
                || self.is_outdated(instance)
                || !instance.is_ready())
        {
            return false;
        }
        let waits = *self
            .stop_waits
            .by_draining_node
            .entry(node.record().id)
            .or_insert_with(|| {
                // Bound replicas stop only after all others have moved, and use the replacements meanwhile.
                let awaits_all = is_due || state.is_bound_replica(instance);
                state
                    .held_on_node(node, &|other| awaits_all || !state.is_bound_replica(other))
                    .contains(&workload.qualified_name())
            });
        self.poll_if(waits)
    }

    /// Whether a removed service of the stack, such as this one under its former name, still uses
    /// a volume that the rollout needs.
    pub(super) fn awaits_removed_service(&mut self) -> bool {
        let (state, spec) = (self.state, self.spec);
        let Some(member) = spec
            .service
            .stack
            .as_ref()
            .filter(|_| is_rolling_out(self.workload))
        else {
            return false;
        };
        let waits = state
            .workloads_being_deleted()
            .filter(|other| {
                other.namespace == spec.namespace
                    && state
                        .origin_stack(other)
                        .is_some_and(|stack| stack.name == member.stack)
            })
            .flat_map(|other| state.instances_of(other.id))
            .any(|i| i.may_be_running() && share_writable_mount(&i.spec, spec));
        self.poll_if(waits)
    }

    /// When the rollout's deadline starts to count. Old instances' grace periods do not use it up.
    pub(super) fn deadline_start(&self) -> TimeMs {
        let progressed = self.workload.rollout.progressed;
        self.state
            .instances_of(self.workload.id)
            .filter(|i| {
                i.role == InstanceRole::Replica
                    && i.desired != DesiredState::Running
                    && self.is_outdated(i)
            })
            .filter_map(|i| match i.state {
                InstanceState::Stopping => Some(progressed.after(i.spec.grace.unwrap_or(GRACE))),
                _ => i.finished,
            })
            .fold(progressed, Ord::max)
    }

    fn poll_if(&mut self, waits: bool) -> bool {
        if waits {
            self.stop_waits.is_waiting = true;
            self.wait_until(self.now.after(EXIT_POLL));
        }
        waits
    }
}
