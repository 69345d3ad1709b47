//! Records which outputs a job's `inputs` select, and finds the tasks that wrote them.

use std::ops::Range;

use prism_types::{JobId, NodeState, TimeMs};
use serde::{Deserialize, Serialize};

use crate::{Job, State};

/// The outputs that one job input selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResolvedInput {
    /// The producer, which is fixed at submission.
    pub job: JobId,
    /// Fixed when the reading job is first unblocked, so that all its attempts get the same files.
    #[serde(default)]
    pub version: Option<InputVersion>,
}

/// Identifies files that never change, although their producer can be retried or extended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InputVersion {
    /// All completed tasks of the producer, which finished at this time.
    Finished(TimeMs),
    /// The completed beam (trial) with this index.
    Trial(u32),
}

impl ResolvedInput {
    /// The index of the selected beam, if the input reads only one.
    pub fn trial(&self) -> Option<u32> {
        match self.version? {
            InputVersion::Trial(index) => Some(index),
            InputVersion::Finished(_) => None,
        }
    }

    /// The indexes among which the producer's completed tasks are read.
    pub fn tasks(&self) -> Range<u32> {
        self.trial().map_or(0..u32::MAX, |index| index..index + 1)
    }

    /// Whether the producer has run again since its outputs were selected.
    pub fn is_outdated(&self, producer: &Job) -> bool {
        matches!(self.version, Some(InputVersion::Finished(at)) if producer.record.finished != Some(at))
    }
}

impl State {
    /// The inputs of a job whose files were saved on a node that is offline or removed. A bucket or
    /// the servers may still have them.
    pub fn inputs_on_lost_nodes(&self, job: &Job) -> Vec<ResolvedInput> {
        let is_lost = |no| {
            let node = self.node_id(no).and_then(|id| self.node(id));
            node.is_none_or(|node| node.record().state == NodeState::Offline)
        };
        let has_lost_node = |input: &ResolvedInput| {
            self.job(input.job)
                .is_none_or(|producer| match input.trial() {
                    Some(index) => {
                        (producer.cell(index).and_then(|it| it.node())).is_none_or(is_lost)
                    }
                    None => producer.ran_on().into_iter().any(is_lost),
                })
        };
        let inputs = job.record.resolved.inputs.iter().copied();
        inputs
            .filter(|input| input.version.is_some() && has_lost_node(input))
            .collect()
    }
}
