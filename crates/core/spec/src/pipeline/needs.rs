//! Derives a stage's edges from its `after` entries, its inputs and its best-value placeholders.

use std::collections::BTreeMap;

use prism_types::Name;
use serde::{Deserialize, Serialize};

use crate::{AfterCondition, InputPart, JobSpec};

/// A stage that must finish before another one starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageNeed {
    /// The earlier stage.
    pub stage: Name,
    /// The outcome that the earlier stage must have.
    pub condition: AfterCondition,
    /// Whether the later stage has the earlier one as an input.
    pub reads_outputs: bool,
}

impl JobSpec {
    /// The stages that this one refers to, each with the strictest condition that applies.
    pub fn stage_needs(&self) -> Vec<StageNeed> {
        let listed = || self.after.iter().map(|entry| AfterCondition::split(entry));
        // A best trial exists as soon as one trial has completed.
        let of_best = |stage: &str| {
            let accepts_less = listed().any(|(condition, target)| {
                target == stage && condition != AfterCondition::Completed
            });
            match accepts_less {
                true => AfterCondition::SomeCompleted,
                false => AfterCondition::Completed,
            }
        };
        let mut needs = BTreeMap::<Name, (AfterCondition, bool)>::new();
        let mut add = |stage: &str, condition: AfterCondition, reads_outputs: bool| {
            if let Ok(stage) = stage.parse() {
                let need = needs.entry(stage).or_insert((condition, false));
                *need = (need.0.min(condition), need.1 || reads_outputs);
            }
        };
        for (condition, stage) in listed() {
            add(stage, condition, false);
        }
        for input in &self.attached.job_inputs {
            let partial = (AfterCondition::SomeCompleted, input.source.as_str());
            let condition = match input.part == InputPart::Best && listed().any(|it| it == partial)
            {
                true => AfterCondition::SomeCompleted,
                false => AfterCondition::Completed,
            };
            add(&input.source, condition, true);
        }
        for reference in self.best_refs() {
            add(&reference.sweep, of_best(&reference.sweep), false);
        }
        let need = |(stage, (condition, reads_outputs))| StageNeed {
            stage,
            condition,
            reads_outputs,
        };
        needs.into_iter().map(need).collect()
    }
}
