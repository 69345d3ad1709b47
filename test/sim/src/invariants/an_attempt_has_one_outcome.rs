//! Invariant: a worker always reports the same outcome for an attempt, across resends and crashes.

use std::collections::BTreeMap;

use prism_protocol::TaskOutcome;
use prism_types::{NodeId, TaskRef};

use super::CheckResult;

/// The first outcome that a worker reported for each attempt.
#[derive(Debug, Default)]
pub struct Outcomes(BTreeMap<(NodeId, TaskRef), TaskOutcome>);

impl Outcomes {
    /// Records a reported outcome, which must equal any earlier report.
    pub fn record_outcome(&mut self, node: NodeId, outcome: &TaskOutcome) -> CheckResult {
        let known = self
            .0
            .entry((node, outcome.task))
            .or_insert_with(|| outcome.clone());
        match known == outcome {
            true => Ok(()),
            false => Err(format!(
                "attempt {} of task {} of {} was told as ended by {:?}, and now as ended by {:?}",
                outcome.task.attempt,
                outcome.task.index,
                outcome.task.job,
                known.report.cause,
                outcome.report.cause
            )),
        }
    }
}
