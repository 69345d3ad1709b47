//! Rules for the machines of pools: they are used last, filled one by one, and not given work that outlasts them.

use std::cmp::Ordering;

use prism_spec::JobSpec;
use prism_state::{NodeMisfit, NodeRecord, outlasts};
use prism_types::TimeMs;

use crate::pool::CandidateNode;

/// Why a task that starts `now` could still be running when the node leaves.
pub(crate) fn lifetime_misfit(
    node: &NodeRecord,
    spec: &JobSpec,
    now: TimeMs,
) -> Option<NodeMisfit> {
    let (left, timeout) = (node.leaves?.since(now), spec.timeout?);
    outlasts(node, spec, now).then(|| {
        let seconds = left.0 / 1_000;
        NodeMisfit::other(format!(
            "leaves the cluster in {seconds}s, sooner than the job's `timeout` of {timeout}"
        ))
    })
}

/// Orders pool machines so that the fullest comes first, then the oldest. The others can then become idle.
pub(crate) fn fullest_first(a: &CandidateNode<'_>, b: &CandidateNode<'_>) -> Ordering {
    let key = |slot: &CandidateNode<'_>| {
        let record = slot.node.record();
        let used = record.capacity.minus(&slot.free, 1);
        let share = crate::fair::dominant_share(&used, &record.capacity);
        (std::cmp::Reverse(share), record.no)
    };
    key(a).cmp(&key(b))
}
