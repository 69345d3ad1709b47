//! Tracks jobs whose tasks failed on a node but completed elsewhere, since that node's last success. This scheduling
//! hint is not stored and resets with each leader.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{JobId, Millis, Name, NodeId, NodeNo, TimeMs};

use crate::state::Index;
use crate::{Job, Node};

/// Number of affected jobs at which the node is considered faulty.
const FAILING_JOBS_MIN: usize = 3;
/// Jobs submitted this long after the last recorded failure try the node again, in case it was repaired.
const RETRY_AFTER: Millis = Millis(60_000);

/// The affected jobs and the time of the latest entry. Tracked per namespace, so that one team's
/// missing dependency does not exclude the node for others.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeFailures(BTreeMap<Name, (BTreeSet<JobId>, TimeMs)>);

impl PartialEq for NodeFailures {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

/// Records a completed task: clears its node's failures, and counts one against any node on which
/// the task failed earlier.
pub(crate) fn record_completion(
    nodes: &mut BTreeMap<NodeId, Node>,
    index: &Index,
    job: &Job,
    (task, completed_on): (u32, NodeNo),
) {
    let namespace = &job.spec.namespace;
    let failed_node = job
        .stats
        .suspect_node(task)
        .and_then(|no| index.cluster.node_by_no.get(&no));
    if let Some(node) = failed_node.and_then(|id| nodes.get_mut(id)) {
        let (jobs, last) = node.failures.0.entry(namespace.clone()).or_default();
        if jobs.len() < FAILING_JOBS_MIN {
            jobs.insert(job.id());
        }
        *last = index.clock.now;
    }
    if let Some(node) = index
        .cluster
        .node_by_no
        .get(&completed_on)
        .and_then(|id| nodes.get_mut(id))
    {
        node.failures.0.remove(namespace);
    }
}

impl Node {
    /// Whether tasks of several jobs failed here and completed elsewhere, and none of their namespace has completed here since.
    pub fn is_failing(&self) -> bool {
        self.failures
            .0
            .values()
            .any(|(jobs, _)| jobs.len() >= FAILING_JOBS_MIN)
    }

    /// Whether a job should avoid this node because of recorded failures. A job that has completed
    /// tasks here ignores them.
    pub fn is_failing_for(&self, job: &Job) -> bool {
        self.failures
            .0
            .get(&job.spec.namespace)
            .is_some_and(|(jobs, last)| {
                jobs.len() >= FAILING_JOBS_MIN
                    && job.record.created <= last.after(RETRY_AFTER)
                    && !job.stats.has_completed_on(self.record.no)
            })
    }
}
