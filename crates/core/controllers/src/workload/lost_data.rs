//! Keeps instances from running without data that is lost.

use prism_types::{InstanceRole, WorkloadReason};

use super::WorkloadReconciler;

impl WorkloadReconciler<'_> {
    /// Deletes the unfinished instances whose data is gone. Returns whether there were any.
    pub(super) fn stop_users_of_lost_data(&mut self) -> bool {
        let (state, workload) = (self.state, self.workload);
        let group = state.lost_data_of_group(workload);
        self.group_lost_data = group.is_some();
        if let Some(lost) = state.lost_data_of_workload(workload).or(group) {
            self.report_blocker(self.failure(
                WorkloadReason::WaitingForNode,
                lost.to_string(),
                None,
            ));
        }
        if !state.may_have_lost_data(workload) {
            return false;
        }
        let before = self.result.commands.len();
        for instance in state.instances_of(workload.id) {
            if !instance.state.is_final()
                && !instance.is_deleted()
                && instance.role != InstanceRole::Prefetch
                && let Some(lost) = state.lost_data_of_instance(instance)
            {
                self.delete(instance, &format!("{} is lost", lost.subject()));
            }
        }
        self.result.commands.len() > before
    }

    /// Whether nothing may start in a slot until lost data comes back or is given up.
    pub(super) fn awaits_lost_data(&self, slot: u32) -> bool {
        self.group_lost_data || self.state.lost_data_of_slot(self.workload, slot).is_some()
    }
}
