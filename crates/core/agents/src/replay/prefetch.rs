//! Selects the recorded steps that a run's host may replay without asking the leader.

use super::ReplayRule;
use crate::{AgentRecord, Payload, StepRecord, StepResult, StepState};

/// Whether a request with the recorded input gets the recorded outcome and changes no record. Only
/// the program's own stash, cancellation, failure or changed input can end that during a run.
pub(super) fn replays_unchanged(agent: &AgentRecord, step: &StepRecord) -> bool {
    let turn_receive = agent.turns.as_ref().and_then(|it| it.receive.as_ref());
    let was_skipped = step.attempt == 0;
    matches!(step.state, StepState::Completed | StepState::Failed)
        && !(step.is_open() || step.undelivered || was_skipped)
        && step.input.is_some()
        && step.receiver.is_none()
        && step.replay.rule == ReplayRule::Required
        && !step.replay.is_waived(agent.epochs)
        && turn_receive != Some(&step.name)
}

/// Whether the outcome has encrypted parts, which a host gets only when the program requests them.
pub(super) fn has_secrets(step: &StepRecord) -> bool {
    let payload = step.result.as_ref().and_then(StepResult::payload);
    matches!(payload, Some(Payload::Masked(_)))
        || step.error.as_ref().is_some_and(|it| it.sealed.is_some())
}
