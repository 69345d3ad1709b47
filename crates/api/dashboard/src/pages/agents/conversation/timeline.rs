//! The steps, tool calls and model calls of one turn, on one time axis.

use askama::Template;
use askama::filters::HtmlSafe;
use prism_api::ModelCallView;
use prism_api::agent::{AgentView, StepState};
use prism_types::agent::StepRole;

use super::rows::{TimelineRow, call_row, step_row};
use super::turn::Turn;
use crate::pages::agents::steps;
use crate::pages::model_calls::cells;
use crate::ui::Cell;
use crate::{PageContext, format};

const CALLS_SHOWN: usize = 50;

#[derive(Template)]
#[template(path = "agents/turn-timeline.html")]
pub(super) struct TurnTimeline {
    number: u64,
    summary: String,
    is_open: bool,
    rows: Vec<TimelineRow>,
    /// Reports the steps that the turn no longer has.
    omitted_steps: Option<String>,
    /// Set if the turn has more calls than are shown.
    all_calls_url: Option<String>,
}

impl HtmlSafe for TurnTimeline {}

impl TurnTimeline {
    /// `calls` has the newest first.
    pub(super) fn new(
        cx: &PageContext,
        agent: &AgentView,
        turn: &Turn,
        calls: &[ModelCallView],
    ) -> Self {
        let number = turn.number.to_string();
        let mut unplaced = Vec::from_iter(calls.iter().take(CALLS_SHOWN).rev());
        let (mut groups, mut hidden, mut tools) = (Vec::new(), 0, 0);
        for step in &turn.steps {
            let label = steps::label(step);
            let own = unplaced.extract_if(.., |call| call.step.as_ref() == Some(&step.name));
            let own = Vec::from_iter(own.map(|call| call_row(cx, call, true)));
            if label.role == StepRole::Internal
                && step.state == StepState::Completed
                && own.is_empty()
            {
                hidden += 1;
                continue;
            }
            tools += u64::from(label.role == StepRole::Tool);
            let row = step_row(cx, agent, &number, step, &label);
            groups.push(Vec::from_iter([row].into_iter().chain(own)));
        }
        groups.extend(
            unplaced
                .into_iter()
                .map(|call| vec![call_row(cx, call, false)]),
        );
        groups.sort_by_key(|group| group.first().map(|row| row.period.start));
        let mut rows = Vec::from_iter(groups.into_iter().flatten());
        draw_bars(turn, &mut rows);
        let counts = [
            (turn.step_count.saturating_sub(hidden + tools), "step"),
            (tools, "tool call"),
            (calls.len() as u64, "model call"),
        ];
        let counts = counts.into_iter().filter(|(count, _)| *count > 0);
        let (work, kept) = (agent.id.to_string(), turn.steps.len() as u64);
        let query = [("work", work.as_str()), ("turn", number.as_str())];
        Self {
            number: turn.number,
            summary: format::join(counts.map(|(count, noun)| cells::counted(count, noun))),
            is_open: turn.end.is_none() || cx.query("turn").is_some(),
            rows,
            omitted_steps: (turn.step_count > kept)
                .then(|| format!("Only the last {kept} steps are shown.")),
            all_calls_url: (calls.len() > CALLS_SHOWN)
                .then(|| cx.url_with("/ui/model-calls", &query)),
        }
    }
}

/// The axis spans the turn. It also covers calls that a node's clock has put outside the turn.
fn draw_bars(turn: &Turn, rows: &mut [TimelineRow]) {
    let finished = turn.end.as_ref().map_or(turn.started, |end| end.finished);
    let first = rows
        .iter()
        .map(|row| row.period.start)
        .fold(turn.started.0, u64::min);
    let last = rows
        .iter()
        .map(|row| row.period.end)
        .fold(finished.0, u64::max);
    for row in rows {
        let range = row.period.start - first..row.period.end - first;
        row.bar = Cell::interval(row.tone, range, last.saturating_sub(first));
    }
}
