//! Scheduling rules for borrowed nodes, the temporary machines that a pool provisions. They are
//! used last and filled one at a time, and get no task that could outlast them.

use std::cmp::Ordering;

use prism_spec::JobSpec;
use prism_state::{NodeMismatch, NodeRecord, may_outlive_node};
use prism_types::TimeMs;

use crate::pool::CandidateNode;

/// Returns a rejection if a task that starts `now` could still be running when the node leaves the cluster.
pub(crate) fn lifetime_mismatch(
    node: &NodeRecord,
    spec: &JobSpec,
    now: TimeMs,
) -> Option<NodeMismatch> {
    let (remaining, timeout) = (node.leaves?.since(now), spec.timeout?);
    may_outlive_node(node, spec, now).then(|| {
        let seconds = remaining.0 / 1_000;
        NodeMismatch::other(format!(
            "leaves the cluster in {seconds}s, sooner than the job's `timeout` of {timeout}"
        ))
    })
}

/// Orders pool machines so that the fullest comes first, then the oldest. The others can then become idle.
pub(crate) fn fullest_first(a: &CandidateNode<'_>, b: &CandidateNode<'_>) -> Ordering {
    let key = |candidate: &CandidateNode<'_>| {
        let record = candidate.node.record();
        let used = record.capacity.minus(&candidate.free, 1);
        let share = crate::fair::dominant_share(&used, &record.capacity);
        (std::cmp::Reverse(share), record.no)
    };
    key(a).cmp(&key(b))
}
