//! One turn of a conversation: its message, its timeline and its reply.

use askama::Template;
use askama::filters::HtmlSafe;
use prism_api::agent::{AgentState, AgentView};

use super::calls::TurnCalls;
use super::timeline::TurnTimeline;
use super::turn::Turn;
use super::value::ValueText;
use crate::pages::agents::json::shorten;
use crate::pages::agents::{agent_url, fork};
use crate::pages::model_calls::cells;
use crate::ui::{Badge, Cell};
use crate::{PageContext, format};

const ERROR_CHARS: usize = 4_000;

#[derive(Template)]
#[template(path = "agents/turn.html")]
pub(super) struct TurnCard {
    number: u64,
    url: String,
    fork_url: Option<String>,
    /// Set unless the turn has completed.
    state: Option<Badge>,
    started: Cell,
    /// The duration, the cost and the version.
    figures: String,
    /// The subject and the sender.
    envelope: String,
    message: ValueText,
    timeline: TurnTimeline,
    reply: Option<ValueText>,
    error: Option<String>,
}

impl HtmlSafe for TurnCard {}

impl TurnCard {
    pub(super) fn new(cx: &PageContext, agent: &AgentView, turn: &Turn, calls: &TurnCalls) -> Self {
        let number = turn.number.to_string();
        let value_url = |name: &str, value: &str| {
            agent_url(
                cx,
                agent,
                "/value",
                &[("turn", number.as_str()), (name, value)],
            )
        };
        let message_url = match &turn.end {
            Some(_) => Some(value_url("field", "body")),
            None => turn.receive.as_deref().map(|step| value_url("step", step)),
        };
        let outcome = turn.end.as_ref().map(|end| end.outcome.as_ref());
        let sender = turn
            .message
            .from
            .as_ref()
            .map(|name| format!("from {name}"));
        Self {
            number: turn.number,
            url: agent_url(cx, agent, "", &[("turn", number.as_str())]),
            fork_url: fork::url(cx, agent, turn.number).filter(|_| turn.is_forkable),
            state: match outcome {
                Some(Ok(_)) => None,
                Some(Err(_)) => Some(Badge::state("FAILED")),
                None if agent.state == AgentState::Pending => Some(Badge::state("WAITING")),
                None => Some(Badge::state(agent.state)),
            },
            started: Cell::ago(cx, turn.started),
            figures: figures(cx, agent, turn, calls).join(" · "),
            envelope: format::join(turn.message.subject.iter().chain(&sender)),
            message: ValueText::new(turn.message.body.as_ref(), message_url, "No content."),
            timeline: TurnTimeline::new(cx, agent, turn, calls.of(turn.number)),
            reply: outcome.and_then(Result::ok).map(|result| {
                let url = value_url("field", "result");
                ValueText::new(result.as_ref(), Some(url), "No reply.")
            }),
            error: outcome
                .and_then(Result::err)
                .map(|error| shorten(&error.message, ERROR_CHARS)),
        }
    }
}

fn figures(cx: &PageContext, agent: &AgentView, turn: &Turn, all: &TurnCalls) -> Vec<String> {
    let finished = turn.end.as_ref().map(|end| end.finished);
    let end = finished.or(agent.finished).unwrap_or(cx.now());
    let duration = format::duration(end.0.saturating_sub(turn.started.0));
    let mut figures = vec![match finished {
        Some(_) => format!("took {duration}"),
        None => format!("open for {duration}"),
    }];
    let calls = all.of(turn.number);
    let reported = turn.end.as_ref().map_or(0, |end| end.reported_tokens);
    if !calls.is_empty() {
        let costs = calls.iter().filter_map(|call| call.cost_usd);
        let usd = costs.fold(0.0, |sum, cost| sum + cost);
        let is_partial = all.may_lack_calls(turn) || calls.iter().any(cells::has_unknown_cost);
        figures.push(format!("cost {}", cells::total_cost(usd, is_partial)));
    } else if reported > 0 {
        figures.push(cells::counted(reported, "reported token"));
    }
    figures.extend(turn.version.map(|number| format!("version {number}")));
    figures
}
