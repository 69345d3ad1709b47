//! Finds the pending instances of workloads that opted in to pools.

use prism_state::{
    AllowanceCheck, InstanceRecord, Node, NodeAffinity, QuotaHeadroom, State, instance_mismatch,
};
use prism_types::{Millis, Resources, TimeMs};

use super::demand::take;

/// After this long, free capacity on the cluster's own nodes no longer counts for an instance. The
/// scheduler also refuses nodes for their measured load, which the state does not hold.
const OWN_NODE_WAIT: Millis = Millis(10_000);

/// The instances of one revision that may be placed on any node.
pub(super) struct PendingReplicas<'a> {
    pub oldest: &'a InstanceRecord,
    count: u32,
}

pub(super) fn pending(state: &State) -> Vec<PendingReplicas<'_>> {
    let allowances = AllowanceCheck::new(state);
    let groups = state.pending_groups().filter_map(|group| {
        let mut movable = group
            .take_while(|it| it.is_workload() && it.spec.uses_pools())
            .filter(|it| !matches!(it.affinity, Some(NodeAffinity::Required(_))))
            .filter(|it| !allowances.holds_instance(it));
        let oldest = movable.next()?;
        let count = u32::try_from(movable.count() + 1).unwrap_or(u32::MAX);
        Some(PendingReplicas { oldest, count })
    });
    groups.collect()
}

impl PendingReplicas<'_> {
    pub(super) fn overdue_at(&self) -> TimeMs {
        self.oldest.created.after(OWN_NODE_WAIT)
    }

    /// Packs the instances that the quota allows onto existing nodes. Returns how many do not fit.
    pub(super) fn fill_nodes(
        &self,
        nodes: &mut [(&Node, Resources)],
        quota: Option<&mut QuotaHeadroom>,
        now: TimeMs,
    ) -> u32 {
        let spec = &*self.oldest.spec;
        let mut remaining = quota.map_or(self.count, |quota| {
            take(&mut quota.resources, &spec.charged(), self.count)
        });
        for (node, free) in nodes {
            let record = node.record();
            if remaining > 0
                && (record.pool.is_some() || now < self.overdue_at())
                && spec.charged().fits(&record.capacity)
                && instance_mismatch(record, spec).is_none()
            {
                remaining -= take(free, &spec.reserves(), remaining);
            }
        }
        remaining
    }
}
