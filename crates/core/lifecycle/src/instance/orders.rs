//! Applies the leader's orders to an instance.

use prism_spec::InstanceOrder;
use prism_types::{BootMs, DesiredState, InstancePhase};

use super::ManagedInstance;

impl ManagedInstance {
    pub(crate) fn on_order(&mut self, order: InstanceOrder) {
        if order.desired == DesiredState::Running
            && !order.pause
            && self.needs_new_start(order.generation)
        {
            self.record.run_abandoned = self.has_run();
            self.record.phase = None;
            self.record.cause = None;
            self.record.restarts = 0;
            self.record.backoff_steps = 0;
            self.record.exit_unconfirmed = false;
            self.start_at = BootMs(0);
            if let Some(spec) = order.spec {
                self.record.spec = spec;
            }
            self.record.reset_health();
        }
        if order.pause && !self.record.paused {
            self.record.pause_target = Some(true);
        }
        if order.replica.is_some() {
            self.record.replica = order.replica;
        }
        self.record.generation = order.generation;
        self.record.desired = order.desired;
        self.has_desired_state = true;
        self.reported = None;
    }

    /// Whether an order to run asks for a new start, as opposed to repeating the last order.
    fn needs_new_start(&self, generation: u64) -> bool {
        match self.record.phase {
            // A second run would reuse the first run's fence.
            _ if self.is_agent() => false,
            _ if self.record.desired != DesiredState::Running => true,
            Some(InstancePhase::Gone) => true,
            Some(InstancePhase::Exited(_)) => {
                generation == 0 || generation != self.record.generation
            }
            _ => false,
        }
    }

    /// The leader does not consider the instance active on this node.
    pub(crate) fn on_unwanted(&mut self) {
        self.record.exit_unconfirmed = false;
        if self.is_agent() {
            // The servers have the agent's directory, so the disk is worthless.
            self.record.desired = DesiredState::Deleted;
        } else if self.record.desired == DesiredState::Running {
            self.record.desired = DesiredState::Stopped;
        }
    }

    /// Finishes an instance that is waiting for a start but should no longer run.
    pub(super) fn drop_unwanted_start(&mut self) {
        if self.record.desired == DesiredState::Running || self.has_run() {
            return;
        }
        self.record.phase = Some(match self.record.phase.take() {
            Some(InstancePhase::Backoff { last, .. } | InstancePhase::Exited(last)) => {
                InstancePhase::Exited(last)
            }
            _ => InstancePhase::Gone,
        });
    }
}
