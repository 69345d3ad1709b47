//! Skips the steps that an upgrade has added to a loop's finished iterations.

use prism_types::{AgentId, Reason};
use serde_json::json;

use super::{Draft, Result, check_limit, reject};
use crate::limits::{INLINE_MAX, SKIPPED_STEPS_MAX};
use crate::replay::labels;
use crate::{KeyResult, Payload, SkippedStep, StepKind, StepRecord, StepResult, StepState};

impl Draft<'_> {
    /// Lets replays record the step that parked the agent, and those with its labels, without running them.
    /// If the agent has failed since, `result` replaces the result of the step that was skipped last.
    pub fn skip_added_step(&mut self, id: AgentId, result: Option<&Payload>) -> Result<()> {
        let agent = self.agent(id);
        let mut all = agent.skipped_steps.to_vec();
        let labels = match agent.added_step() {
            Some(added) => Some(labels(&added.name).into()),
            None if result.is_some() && agent.program_fault().is_some() => {
                all.pop().map(|last| last.labels)
            }
            None => None,
        };
        let Some(labels) = labels else {
            let message = format!("agent {} is not parked at an added step", agent.name);
            return reject(Reason::WrongState, message);
        };
        if result.is_some_and(|result| result.inline().is_none()) {
            let message =
                format!("the result of a skipped step can have at most {INLINE_MAX} bytes");
            return reject(Reason::TooLarge, message);
        }
        check_limit(
            all.len(),
            SKIPPED_STEPS_MAX,
            "skipped steps",
            "guard the added steps with `patched`",
        )?;
        all.push(SkippedStep {
            labels,
            result: result.cloned(),
        });
        self.update(id, |agent| agent.skipped_steps = all.into());
        Ok(())
    }

    /// Gives a recorded step that was skipped the result that the operator chose last.
    pub fn refresh_skipped(&self, step: &mut StepRecord) {
        let agent = self.agent(step.agent);
        let was_skipped = step.attempt == 0
            && step.state == StepState::Completed
            && step.replay.epoch == agent.epochs.current;
        let mut all = agent.skipped_steps.iter().filter(|_| was_skipped);
        if let Some(skipped) = all.find(|it| *it.labels == labels(&step.name)) {
            step.result = Some(skipped_result(skipped, step.kind));
        }
    }
}

/// The result of a skipped step. By default it reports no effect, in the action's own form.
pub(super) fn skipped_result(skipped: &SkippedStep, kind: StepKind) -> StepResult {
    match (&skipped.result, kind) {
        (Some(result), _) => StepResult::Value(result.clone()),
        (None, StepKind::Send) => StepResult::inline(&json!({"id": ""})),
        (None, StepKind::Publish) => StepResult::inline(&json!({"delivered": 0})),
        (None, StepKind::Reply) => StepResult::inline(&json!({"delivered": false})),
        (None, StepKind::Get | StepKind::Set) => StepResult::Key(Box::new(KeyResult {
            ok: false,
            version: 0,
            value: None,
        })),
        (None, _) => StepResult::Value(Payload::null()),
    }
}
