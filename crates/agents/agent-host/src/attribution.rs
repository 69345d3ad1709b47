//! Tells which turn and step made a model call. The host follows the turn through the calls that
//! it forwards, so a model call never waits for the leader.

use prism_api::agent::{AgentCall, AgentReply, StepState, StepView};
use prism_protocol::{HostCall, HostReply, TurnStatus};
use prism_types::AgentId;
use prism_types::agent::{StepAttempt, StepLabel, StepRole, root_span};
use prism_types::model::CallContext;

use crate::activity::{LocalStep, RunActivity};
use crate::run::HostedRun;

impl HostedRun {
    /// Follows the turn through a call that the leader has answered.
    pub fn follow_turn(&self, call: &HostCall, reply: &HostReply) {
        let (HostCall::Program(call), HostReply::Program(reply)) = (call, reply) else {
            return;
        };
        let mut turn = self.turn.lock();
        if let AgentCall::Step(step) = &**call
            && step.turn
            && turn.as_ref().is_none_or(|it| it.receive != step.name)
        {
            let (receive, open) = (step.name.clone(), None);
            *turn = Some(TurnStatus { receive, open });
        }
        let Some(turn) = turn.as_mut() else {
            return;
        };
        match (&**call, &**reply) {
            (_, AgentReply::Step(step)) if step.name == turn.receive => turn.open = step.turn,
            (AgentCall::Stash(stash), _) => {
                let fiber = stash.fiber.as_deref().unwrap_or_default();
                let is_kept = stash.keep.iter().flatten().any(|it| *it == turn.receive);
                let drops = !is_kept && (fiber.is_empty() || is_inside(&turn.receive, fiber));
                if drops || stash.turn.is_some() {
                    turn.open = None;
                }
            }
            _ => {}
        }
    }

    /// The open turn, if the step is in that turn's fiber.
    pub fn turn_of_new_step(&self, name: &str) -> Option<u64> {
        let turn = self.turn.lock();
        let turn = turn.as_ref()?;
        let fiber = turn.receive.rsplit_once('/');
        (turn.open).filter(|_| fiber.is_none_or(|(fiber, _)| is_inside(name, fiber)))
    }

    pub fn call_context(&self) -> CallContext {
        let turn = self.turn.lock().as_ref().and_then(|it| it.open);
        context_of(self.config.agent, turn, &self.activity.borrow())
    }
}

/// The attempt that the leader has begun.
pub(crate) fn attempt_of(step: &StepView) -> Option<StepAttempt> {
    (step.state == StepState::Running).then_some(StepAttempt {
        effect_key: step.effect_key.parse().ok()?,
        number: step.attempt,
        turn: step.turn,
    })
}

fn context_of(agent: AgentId, open_turn: Option<u64>, activity: &RunActivity) -> CallContext {
    let step = calling_step(activity);
    let attempt = step.and_then(|(_, step)| step.attempt);
    // A step can run beside the turns, or outlast the turn in which it began.
    let turn = attempt.map_or(open_turn, |it| it.turn);
    let parent = attempt.map_or_else(|| root_span(agent, turn), |it| it.span(agent));
    CallContext {
        turn,
        step: step.map(|(name, _)| name.clone()),
        parent_span: Some(parent.traceparent()),
    }
}

/// The only open model step, or else the step that encloses all other open ones.
fn calling_step(activity: &RunActivity) -> Option<(&String, &LocalStep)> {
    let (mut open, mut models) = (Vec::new(), Vec::new());
    for (name, step) in activity.steps.iter().filter(|(_, it)| !it.committing) {
        let kind = step.command.as_ref().map_or("local", |_| "command");
        match StepLabel::of(name, kind, None).role {
            StepRole::Internal => continue,
            StepRole::Model => models.push((name, step)),
            StepRole::Tool | StepRole::Other => {}
        }
        open.push((name, step));
    }
    if let [only] = models[..] {
        return Some(only);
    }
    // The names are sorted, so a step precedes those inside it.
    let (first, others) = open.split_first()?;
    let encloses = others.iter().all(|(name, _)| is_inside(name, first.0));
    encloses.then_some(*first)
}

fn is_inside(name: &str, outer: &str) -> bool {
    let rest = name.strip_prefix(outer);
    rest.is_some_and(|rest| rest.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_is_named_only_if_no_other_is_as_likely() {
        for (open, expected) in [
            ("", None),
            ("ask", Some("ask")),
            ("ask search", None),
            ("ask asks", None),
            ("run/model search", Some("run/model")),
            ("a/model b/model", None),
            ("outer outer/a/model outer/b/model", Some("outer")),
            ("ask model.stream", Some("ask")),
        ] {
            let mut activity = RunActivity::default();
            let steps = open.split_whitespace();
            activity.steps = steps.map(|it| (it.into(), LocalStep::default())).collect();
            let context = context_of(AgentId::new(1, 1), Some(4), &activity);
            assert_eq!(context.step.as_deref(), expected, "{open}");
            assert_eq!(context.turn, Some(4));
        }
    }
}
