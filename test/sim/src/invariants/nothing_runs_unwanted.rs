//! Invariant: some time after all faults heal, a worker runs only tasks that the leader wants. Unwanted tasks stop within 20 s.

use std::collections::BTreeMap;

use prism_types::{NodeId, TaskRef};

use super::CheckResult;

/// How long an unwanted run may continue, in simulated milliseconds.
const STOP_DEADLINE_MS: u64 = 20_000;

/// The unwanted runs, each with the time it was first observed.
#[derive(Debug, Default)]
pub struct UnwantedRuns(BTreeMap<(NodeId, TaskRef), u64>);

impl UnwantedRuns {
    /// Records the currently unwanted runs. Fails if one has lasted too long.
    pub fn observe(
        &mut self,
        now: u64,
        unwanted: impl Iterator<Item = (NodeId, TaskRef)>,
    ) -> CheckResult {
        let before = std::mem::take(&mut self.0);
        for run in unwanted {
            let since = before.get(&run).copied().unwrap_or(now);
            self.0.insert(run, since);
            if now > since + STOP_DEADLINE_MS {
                let (node, task) = run;
                return Err(format!(
                    "node {node} runs attempt {} of task {} of {}, which nobody has wanted for {} s",
                    task.attempt,
                    task.index,
                    task.job,
                    (now - since) / 1000
                ));
            }
        }
        Ok(())
    }
}
