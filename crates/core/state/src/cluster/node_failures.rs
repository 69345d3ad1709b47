//! Tracks jobs whose tasks failed on a node but completed elsewhere, since that node's last success. This scheduling
//! hint is not stored and resets with each leader.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{JobId, Millis, Name, NodeId, NodeNo, TimeMs};

use crate::state::Index;
use crate::{Job, Node};

/// So many jobs show that it is the node.
const SEVERAL: usize = 3;
/// Jobs that are submitted so long after the last of them try it again: it may have been mended.
const TRIED_AGAIN: Millis = Millis(60_000);

/// The jobs, and when the last was added. By namespace: what one team's jobs lack must not keep another from a node.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeFailures(BTreeMap<Name, (BTreeSet<JobId>, TimeMs)>);

impl PartialEq for NodeFailures {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

/// A task has completed on a node: that speaks for this one, and against the one where it failed before.
pub(crate) fn note_completed(
    nodes: &mut BTreeMap<NodeId, Node>,
    index: &Index,
    job: &Job,
    (task, on): (u32, NodeNo),
) {
    let namespace = &job.spec.namespace;
    let before = job
        .stats
        .blames(task)
        .and_then(|no| index.cluster.node_by_no.get(&no));
    if let Some(node) = before.and_then(|id| nodes.get_mut(id)) {
        let (jobs, last) = node.failures.0.entry(namespace.clone()).or_default();
        if jobs.len() < SEVERAL {
            jobs.insert(job.id());
        }
        *last = index.clock.now;
    }
    if let Some(node) = index
        .cluster
        .node_by_no
        .get(&on)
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
            .any(|(jobs, _)| jobs.len() >= SEVERAL)
    }

    /// Whether a job is to keep away for that. One that has completed tasks here knows better.
    pub fn is_failing_for(&self, job: &Job) -> bool {
        self.failures
            .0
            .get(&job.spec.namespace)
            .is_some_and(|(jobs, last)| {
                jobs.len() >= SEVERAL
                    && job.record.created <= last.after(TRIED_AGAIN)
                    && !job.stats.has_completed_on(self.record.no)
            })
    }
}
