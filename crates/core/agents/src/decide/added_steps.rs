//! Skips the steps that an upgrade has added to a loop's finished iterations.

use prism_types::{AgentId, Reason};
use serde_json::json;

use super::{Draft, Result, check_limit, reject};
use crate::limits::{INLINE_MAX, SKIPPED_STEPS_MAX};
use crate::replay::labels;
use crate::{KeyResult, Payload, SkippedStep, StepKind, StepResult};

impl Draft<'_> {
    /// Lets replays record the step that parked the agent, and those with its labels, without running them.
    pub fn skip_added_step(&mut self, id: AgentId, result: Option<&Payload>) -> Result<()> {
        let agent = self.agent(id);
        let Some(added) = agent.added_step() else {
            let message = format!("agent {} is not parked at an added step", agent.name);
            return reject(Reason::WrongState, message);
        };
        if result.is_some_and(|result| result.inline().is_none()) {
            let message =
                format!("the result of a skipped step can have at most {INLINE_MAX} bytes");
            return reject(Reason::TooLarge, message);
        }
        let mut all = agent.skipped_steps.to_vec();
        check_limit(
            all.len(),
            SKIPPED_STEPS_MAX,
            "skipped steps",
            "guard the added steps with `patched`",
        )?;
        all.push(SkippedStep {
            labels: labels(&added.name).into(),
            result: result.cloned(),
        });
        self.update(id, |agent| agent.skipped_steps = all.into());
        Ok(())
    }
}

/// The result of a skipped step. By default it says that nothing happened, in the action's own form.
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
