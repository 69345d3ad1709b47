//! Invariant: a restored or final directory has the writes of exactly the recorded steps, once each.

use std::collections::{BTreeMap, BTreeSet};

use prism_agents::{AgentId, StepRecord};

use super::CheckResult;

/// The script positions of each agent's recorded local steps.
#[derive(Debug, Default)]
pub struct RecordedWrites(BTreeMap<AgentId, BTreeSet<u8>>);

impl RecordedWrites {
    /// A program's result is its position. An operator's result is null, and has no write.
    pub(crate) fn on_recorded(&mut self, step: &StepRecord) {
        let position = step
            .result
            .as_ref()
            .and_then(|result| result.payload()?.inline()?.parse::<u8>().ok());
        self.0.entry(step.agent).or_default().extend(position);
    }

    /// Gives a fork the original's writes before the script position at which the fork starts.
    pub(crate) fn on_fork(&mut self, original: AgentId, fork: AgentId, start: u8) {
        let earlier = self.0.get(&original).into_iter().flatten().copied();
        let earlier = Vec::from_iter(earlier.filter(|position| *position < start));
        self.0.entry(fork).or_default().extend(earlier);
    }

    pub(crate) fn check(&self, agent: AgentId, directory: &[u8]) -> CheckResult {
        let recorded = Vec::from_iter(self.0.get(&agent).into_iter().flatten().copied());
        if recorded == directory {
            return Ok(());
        }
        Err(format!(
            "agent {agent} recorded steps {recorded:?}, but its directory has {directory:?}"
        ))
    }
}
