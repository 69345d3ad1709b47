//! Describes a finished or open turn by its message and the steps that may have had an effect.

use prism_agents::limits::TURN_STEPS_KEPT;
use prism_agents::{AgentName, AgentRecord, ForkPoint, Payload, StepKind, StepResult};
use prism_api::agent::{Json, LaterTurn, StepView, TurnEffect, TurnView, preview};
use prism_types::AgentId;

use crate::turns::VALUE_BYTES_MAX;
use crate::{AgentService, Result, views};

/// The steps that change nothing outside the agent. Any other kind counts as an effect.
const HARMLESS_KINDS: [StepKind; 5] = [
    StepKind::Sleep,
    StepKind::Receive,
    StepKind::Join,
    StepKind::Get,
    StepKind::Watch,
];

/// A turn, with what is needed to send its message again.
pub(crate) struct RecordedTurn {
    pub view: LaterTurn,
    /// `None` if the message is too large or lost.
    pub body: Option<Json>,
    is_masked: bool,
    /// The message's ID, which is ordered with the sequence numbers of turns.
    message: u64,
}

impl RecordedTurn {
    pub fn finished(turn: &TurnView, point: &ForkPoint) -> Self {
        let unlisted_steps = turn.step_count.saturating_sub(turn.steps.len() as u32);
        Self {
            view: LaterTurn {
                number: turn.number,
                state: Some(turn.state),
                from: turn.from.clone(),
                subject: turn.subject.clone(),
                preview: turn.body.as_ref().map(preview_of),
                resent: true,
                effects: effects(&turn.steps),
                unlisted_steps,
                complete: unlisted_steps == 0 && !point.hides_steps,
            },
            body: turn.body.clone(),
            is_masked: turn.body_masked,
            message: turn.message.parse().unwrap_or_default(),
        }
    }

    /// Whether the agent or a descendant sent the message after the sequence number `start`.
    pub fn is_own_since(&self, agent: &AgentRecord, start: u64) -> bool {
        let sender = self.view.from.as_deref();
        let sender = sender.and_then(|name| name.parse::<AgentName>().ok());
        self.message > start
            && sender.is_some_and(|it| it == agent.name || it.is_descendant_of(&agent.name))
    }

    /// Why a fork cannot be given this turn's message unchanged.
    pub fn obstacle(&self) -> Option<String> {
        let problem = match (&self.body, self.is_masked) {
            (None, _) => format!("is lost or larger than {} KiB", VALUE_BYTES_MAX >> 10),
            (Some(_), true) => "contains a masked secret".to_owned(),
            (Some(_), false) => return None,
        };
        let number = self.view.number;
        (self.view.resent).then(|| format!("the message of turn {number} {problem}"))
    }
}

fn preview_of(body: &Json) -> String {
    preview::shorten(body.as_str())
}

fn effects(steps: &[StepView]) -> Vec<TurnEffect> {
    let is_harmless = |step: &StepView| HARMLESS_KINDS.iter().any(|it| it.as_str() == step.kind);
    let effects = steps.iter().filter(|step| !is_harmless(step));
    Vec::from_iter(effects.map(|step| TurnEffect {
        name: step.name.clone(),
        kind: step.kind.clone(),
        state: step.state,
        preview: step.preview.clone(),
    }))
}

impl AgentService {
    /// The turn in progress, with as many steps as a finished turn keeps.
    pub(crate) async fn open_turn(&self, id: AgentId) -> Result<Option<RecordedTurn>> {
        let before = self.agent(id).await?;
        let turns = before.turns.as_ref().filter(|it| it.open.is_some());
        let Some(name) = turns.and_then(|it| it.receive.clone()) else {
            return Ok(None);
        };
        let mut steps = self.steps(id).await?;
        let receive = steps.iter().find(|step| step.name == name).cloned();
        let Some(receive) = receive else {
            return Ok(None);
        };
        let Some(StepResult::Message(message)) = &receive.result else {
            return Ok(None);
        };
        steps.retain(|step| step.turn == receive.turn && step.name != name);
        steps.sort_by_key(|step| step.sequence.unwrap_or(u64::MAX));
        let shown = steps.split_off(steps.len().saturating_sub(TURN_STEPS_KEPT));
        let shown = Vec::from_iter(shown.iter().map(|step| views::step(step, None)));
        let has_dropped = Some(self.agent(id).await?.dropped) > receive.sequence;
        let body = Some(&message.body).filter(|body| body.size() <= VALUE_BYTES_MAX);
        let body = self.payloads(&before.namespace).load_optional(body).await?;
        Ok(Some(RecordedTurn {
            view: LaterTurn {
                number: receive.turn,
                state: None,
                from: message.from.as_ref().map(ToString::to_string),
                subject: message.subject.as_deref().map(str::to_owned),
                preview: body.as_ref().map(preview_of),
                resent: true,
                effects: effects(&shown),
                unlisted_steps: steps.len() as u32,
                complete: steps.is_empty() && !has_dropped,
            },
            body,
            is_masked: matches!(message.body, Payload::Masked(_)),
            message: message.id,
        }))
    }
}
