//! Checks a workload's growth. Admitted slots bypass the scheduler's check, so a larger revision is
//! checked once, before its rollout begins.

use std::collections::BTreeSet;

use prism_spec::WorkloadSpec;
use prism_types::{MilliGpu, Resources, RolloutPhase};

use super::AllowanceCheck;
use crate::{InstanceRecord, State, UsageAccount, WorkloadRecord};

fn placed_replicas<'a>(
    state: &'a State,
    workload: &'a WorkloadRecord,
) -> impl Iterator<Item = &'a InstanceRecord> {
    state
        .instances_of(workload.id)
        .filter(|it| it.replica_location().is_some())
}

/// The number of slots whose next instance may take GPUs without a check.
fn exempt_slots(state: &State, workload: &WorkloadRecord) -> u32 {
    let count = match (workload.policy.one_shot, workload.policy.per_node) {
        (true, _) => 0,
        (false, true) => {
            BTreeSet::from_iter(placed_replicas(state, workload).map(|it| it.node)).len()
        }
        (false, false) => workload.admitted_slots.len(),
    };
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// The GPUs that a rollout in progress has yet to take. They already count against the quota.
pub(super) fn promised_gpus(state: &State, workload: &WorkloadRecord) -> Option<MilliGpu> {
    if workload.deleting
        || !matches!(
            workload.rollout.phase,
            RolloutPhase::Hook | RolloutPhase::Rolling
        )
    {
        return None;
    }
    let each = state.workload_spec(workload.id)?.resources.gpu.0;
    let total = each.saturating_mul(exempt_slots(state, workload));
    placed_replicas(state, workload)
        .try_fold(total, |left, it| left.checked_sub(it.spec.resources.gpu.0))
        .map(MilliGpu)
}

impl AllowanceCheck<'_> {
    /// Why a workload cannot change to its larger target revision now.
    pub fn growth_reason(&self, workload: &WorkloadRecord) -> Option<String> {
        self.resize_reason(workload, &self.state.workload_spec(workload.id)?.resources)
    }

    fn resize_reason(&self, workload: &WorkloadRecord, target: &Resources) -> Option<String> {
        let (state, id) = (self.state, workload.id);
        if !state.has_allowances() {
            return None;
        }
        let stable = workload
            .stable_revision
            .and_then(|number| state.revision(id, number));
        let old = stable
            .map(|it| it.spec.resources)
            .or_else(|| {
                placed_replicas(state, workload)
                    .next()
                    .map(|it| it.spec.resources)
            })
            .unwrap_or_default();
        if target.cpu <= old.cpu && target.memory <= old.memory && target.gpu <= old.gpu {
            return None;
        }
        let each = target.gpu.0.saturating_sub(old.gpu.0);
        let added = MilliGpu(each.saturating_mul(exempt_slots(state, workload)));
        self.reason(self.of(&workload.namespace, id.0), added)
    }

    /// How many instances would wait, and why, if `caller` applied a spec that starts `start`
    /// instances and stops `stop`.
    pub fn preview(
        &self,
        spec: &WorkloadSpec,
        caller: UsageAccount,
        start: u32,
        stop: u32,
    ) -> Option<(u32, String)> {
        let (namespace, each) = (&spec.instance.namespace, &spec.instance.resources);
        let existing = self.state.workload_named(namespace, &spec.name);
        if let Some(why) = existing.and_then(|it| self.resize_reason(it, each)) {
            return (start > 0).then_some((start, why));
        }
        let account = existing.map_or(caller, |it| self.state.account_of(it.id.0));
        let records = self.of_account(namespace, account);
        let added = start.saturating_sub(stop);
        (0..added).find_map(|allowed| {
            let gpu = MilliGpu(each.gpu.0.saturating_mul(allowed + 1));
            Some((added - allowed, self.reason(records, gpu)?))
        })
    }
}
