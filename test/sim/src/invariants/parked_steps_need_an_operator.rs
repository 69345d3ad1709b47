//! Invariant: each repeat of a step with `on_crash: park` follows an operator's decision to retry.

use std::collections::BTreeSet;

use prism_agents::StepRecord;
use prism_types::Id;

use super::CheckResult;

/// The effect keys and attempt numbers that an operator has allowed.
#[derive(Debug, Default)]
pub struct RetryPermits(BTreeSet<(Id, u32)>);

impl RetryPermits {
    pub(crate) fn grant(&mut self, step: &StepRecord) {
        self.0.insert((step.effect_key, step.attempt + 1));
    }

    pub(crate) fn on_effect(&mut self, step: &StepRecord, is_repeat: bool) -> CheckResult {
        if self.0.remove(&(step.effect_key, step.attempt)) || !is_repeat {
            return Ok(());
        }
        Err(format!(
            "{} of agent {} ran again without an operator",
            step.name, step.agent
        ))
    }
}
