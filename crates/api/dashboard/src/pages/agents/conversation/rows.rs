//! The rows of a turn's timeline: one for each step and one for each model call.

use std::ops::Range;

use prism_api::ModelCallView;
use prism_api::agent::{AgentView, StepState, StepView};
use prism_types::agent::StepLabel;

use super::value::excerpt;
use crate::pages::agents::json::shorten;
use crate::pages::agents::{agent_url, steps};
use crate::pages::model_calls::{call_url, cells};
use crate::ui::{Badge, Cell, Tone};
use crate::{PageContext, format};

const EXCERPT_CHARS: usize = 240;

pub(super) struct TimelineRow {
    pub(super) name: Cell,
    /// Set unless the step or call has completed.
    pub(super) state: Option<Badge>,
    pub(super) tone: Tone,
    /// Milliseconds since the epoch.
    pub(super) period: Range<u64>,
    pub(super) bar: Cell,
    pub(super) duration: String,
    /// Labelled excerpts, such as the input and the result.
    pub(super) details: Vec<(&'static str, Cell)>,
    /// Whether this is a call of the step above it.
    pub(super) is_nested: bool,
}

pub(super) fn step_row(
    cx: &PageContext,
    agent: &AgentView,
    turn: &str,
    step: &StepView,
    label: &StepLabel,
) -> TimelineRow {
    let url = agent_url(
        cx,
        agent,
        "/step",
        &[("turn", turn), ("step", step.name.as_str())],
    );
    let elapsed = steps::elapsed(cx, agent, step);
    let attempts = (step.attempt > 1).then(|| Cell::text(step.attempt));
    let result = step.result.as_ref().filter(|it| it.as_str() != "null");
    let error = step
        .error
        .as_ref()
        .filter(|_| step.state != StepState::Completed);
    let error = error.map(|it| Cell::text(shorten(&it.message, EXCERPT_CHARS)));
    let details = [
        (
            "Input",
            step.preview
                .as_ref()
                .filter(|it| !it.is_empty())
                .map(Cell::code),
        ),
        (
            "Result",
            result.map(|it| Cell::code(excerpt(it, EXCERPT_CHARS))),
        ),
        ("Error", error.map(|cell| cell.tone(steps::tone(step)))),
        ("Attempts", attempts),
        ("Job", steps::job_link(cx, step)),
    ];
    TimelineRow {
        name: Cell::link(&label.name, url).note(steps::kind_note(step, label)),
        state: (step.state != StepState::Completed).then(|| steps::badge(step)),
        tone: steps::tone(step),
        period: step.started.0..step.started.0 + elapsed.unwrap_or(0),
        bar: Cell::default(),
        duration: elapsed.map(format::duration).unwrap_or_default(),
        details: present(details),
        is_nested: false,
    }
}

pub(super) fn call_row(cx: &PageContext, call: &ModelCallView, is_nested: bool) -> TimelineRow {
    let tone = cells::outcome(call).1;
    let [input, output] = [call.input_tokens, call.output_tokens].map(format::count);
    let tokens = cells::has_tokens(call).then(|| Cell::text(format!("{input} in, {output} out")));
    let has_cost = cells::has_tokens(call) || cells::has_unknown_cost(call);
    let message = call.message.as_deref().map(|it| shorten(it, EXCERPT_CHARS));
    let details = [
        ("Tokens", tokens),
        ("Cost", has_cost.then(|| cells::cost(call))),
        ("Problem", message.map(Cell::text)),
    ];
    TimelineRow {
        name: Cell::link(cells::model(call), call_url(cx, call)).note("model call"),
        state: (tone != Tone::Good).then(|| cells::badge(call)),
        tone,
        period: call.started.0..call.started.0.saturating_add(call.latency_ms as u64),
        bar: Cell::default(),
        duration: cells::duration(call.latency_ms),
        details: present(details),
        is_nested,
    }
}

fn present(
    details: impl IntoIterator<Item = (&'static str, Option<Cell>)>,
) -> Vec<(&'static str, Cell)> {
    let details = details.into_iter();
    details
        .filter_map(|(label, cell)| Some((label, cell?)))
        .collect()
}
