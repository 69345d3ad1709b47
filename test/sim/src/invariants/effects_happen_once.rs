//! Invariant: an outside server sees exactly one effect key for each local step, and never sees a
//! key again after its step was recorded. Each execution of a step has a higher attempt number.

use std::collections::{BTreeMap, BTreeSet};

use prism_agents::AgentName;
use prism_types::Id;

use super::CheckResult;
use crate::agents::{AgentWorld, Operation};

/// The outside server's log.
#[derive(Debug, Default)]
pub struct EffectLog {
    /// The agent and script position that first used each key.
    seen: BTreeMap<Id, (AgentName, u8)>,
    recorded: BTreeSet<Id>,
    attempts: BTreeMap<Id, u32>,
}

impl EffectLog {
    pub(crate) fn has_seen(&self, key: Id) -> bool {
        self.seen.contains_key(&key)
    }

    pub(crate) fn position(&self, key: Id) -> Option<u8> {
        self.seen.get(&key).map(|(_, position)| *position)
    }

    pub(crate) fn on_recorded(&mut self, key: Id) {
        self.recorded.insert(key);
    }

    pub(crate) fn on_effect(&mut self, agent: &AgentName, position: u8, key: Id) -> CheckResult {
        let step = (agent.clone(), position);
        let problem = if *self.seen.entry(key).or_insert_with(|| step.clone()) != step {
            "has the effect key of another step"
        } else if self.seen.values().filter(|other| **other == step).count() > 1 {
            "has two effect keys"
        } else if self.recorded.contains(&key) {
            "ran again after it was recorded"
        } else {
            return Ok(());
        };
        Err(format!("step {position} of {agent} {problem}"))
    }

    pub(crate) fn on_attempt(&mut self, key: Id, attempt: u32) -> CheckResult {
        match self.attempts.insert(key, attempt) {
            Some(last) if last >= attempt => Err(format!(
                "the step with effect key {key} ran as attempt {attempt} after attempt {last}"
            )),
            _ => Ok(()),
        }
    }

    /// Call after all agents have finished.
    pub(crate) fn check_total(&self, agents: &AgentWorld) -> CheckResult {
        let operations = agents.scripts.values().flatten();
        let steps = operations
            .filter(|operation| matches!(operation, Operation::Effect(..)))
            .count();
        if self.seen.len() == steps && self.seen.keys().eq(&self.recorded) {
            return Ok(());
        }
        Err(format!(
            "{steps} steps used {} effect keys, and {} keys were either only used or only recorded",
            self.seen.len(),
            BTreeSet::from_iter(self.seen.keys().copied())
                .symmetric_difference(&self.recorded)
                .count()
        ))
    }
}
