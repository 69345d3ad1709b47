//! The timeline of an agent's steps, and the page of one step.

use askama::Template;
use askama::filters::HtmlSafe;
use prism_api::agent::{AgentView, StepState, StepView};
use prism_api::{ApiRequest, Page, routes};
use prism_types::TimeMs;
use prism_types::agent::{StepLabel, StepRole};

use super::conversation::fetch_finished_turn;
use super::json::{JsonBlock, shorten};
use super::{agent_url, fetch_agent, subpage};
use crate::api::PageRequest;
use crate::ui::{Badge, Cell, Column, Facts, Table, Tabs, Tone};
use crate::{PageContext, PageError, PageResult, format};

const PREVIEW_CHARS: usize = 80;

/// One page of steps, on a time axis that spans that page.
#[derive(Template)]
#[template(path = "agents/timeline.html")]
pub(super) struct Timeline {
    order: Tabs,
    table: Table,
}

impl HtmlSafe for Timeline {}

#[derive(Template)]
#[template(path = "agents/step.html")]
struct StepPage {
    facts: Facts,
    preview: Option<String>,
    error: Option<String>,
    result: Option<JsonBlock>,
    is_result_dropped: bool,
}

impl Timeline {
    pub(super) async fn fetch(cx: &PageContext, agent: &AgentView) -> PageResult<Self> {
        let request = list_steps(agent).forward(cx, &["order"]).paged(cx);
        Ok(Self::new(cx, agent, request.call(cx).await?))
    }

    pub(super) fn new(cx: &PageContext, agent: &AgentView, page: Page<StepView>) -> Self {
        let end = |step: &StepView| step.started.0 + elapsed(cx, agent, step).unwrap_or(0);
        let first = page
            .items
            .iter()
            .map(|step| step.started.0)
            .min()
            .unwrap_or(0);
        let span = page.items.iter().map(end).max().unwrap_or(0) - first;
        let axis = format!("{} from {}", format::duration(span), cx.time(TimeMs(first)));
        let columns = vec![
            Column::text("Step"),
            Column::text("State"),
            Column::text(axis),
            Column::number("Duration").secondary(),
            Column::number("Attempts").secondary(),
            Column::wide("Input").secondary(),
            Column::wide("Result or error").secondary(),
        ];
        let mut table = Table::new(cx, "Steps", columns)
            .empty("No steps since the start or the last stash.")
            .total(agent.steps)
            .next(page.next);
        for step in &page.items {
            let label = label(step);
            let url = agent_url(cx, agent, "/step", &[("step", step.name.as_str())]);
            let row = vec![
                Cell::link(&label.name, url).note(kind_note(step, &label)),
                Cell::badge(badge(step)),
                Cell::interval(tone(step), step.started.0 - first..end(step) - first, span),
                Cell::optional(elapsed(cx, agent, step).map(format::duration)),
                Cell::text(step.attempt),
                step.preview
                    .as_deref()
                    .map_or_else(Cell::empty, |text| Cell::code(shorten(text, PREVIEW_CHARS))),
                outcome(cx, agent, step),
            ];
            table.row(&step.name, row);
        }
        let order = Tabs::new("Order of steps")
            .choice(cx, "Oldest first", "order", "")
            .choice(cx, "Newest first", "order", "desc");
        Self { order, table }
    }
}

/// The page of an actor's journal, which also has the steps outside its turns.
pub(super) async fn journal(cx: PageContext) -> PageResult {
    let agent = fetch_agent(&cx).await?;
    let timeline = Timeline::fetch(&cx, &agent).await?;
    subpage(&cx, &agent, "Journal")
        .subtitle("The steps that a restart replays. Finished turns are not among them.")
        .live("agents")
        .render(&cx, &timeline)
}

pub(super) fn label(step: &StepView) -> StepLabel {
    StepLabel::of(&step.name, &step.kind, step.preview.as_deref())
}

/// Describes the kind of a step, unless its name does.
pub(super) fn kind_note<'a>(step: &'a StepView, label: &StepLabel) -> &'a str {
    match label.role {
        StepRole::Tool => "tool",
        _ if step.kind == "local" || step.kind == label.name => "",
        _ => &step.kind,
    }
}

pub(super) fn list_steps(agent: &AgentView) -> ApiRequest<(), Page<StepView>> {
    routes::AgentSteps
        .at(agent.id.to_string())
        .query("namespace", &agent.namespace)
}

/// The step's duration so far in milliseconds, unless a crash left it unknown.
pub(super) fn elapsed(cx: &PageContext, agent: &AgentView, step: &StepView) -> Option<u64> {
    let end = step.finished.or(agent.finished).unwrap_or(cx.now());
    (step.state != StepState::Unknown).then_some(end.0.saturating_sub(step.started.0))
}

pub(super) fn tone(step: &StepView) -> Tone {
    match step.state {
        StepState::Unknown => Tone::Warning,
        state => Tone::of_state(state.as_str()),
    }
}

pub(super) fn badge(step: &StepView) -> Badge {
    Badge::new(format::state(step.state.as_str()), tone(step))
}

pub(super) fn link(cx: &PageContext, agent: &AgentView, name: &str) -> Cell {
    Cell::link(name, agent_url(cx, agent, "/step", &[("step", name)]))
}

pub(super) fn job_link(cx: &PageContext, step: &StepView) -> Option<Cell> {
    let section = if step.kind == "sweep" {
        "sweeps"
    } else {
        "jobs"
    };
    step.job
        .map(|id| Cell::link(id, cx.url(&format!("/ui/{section}/{id}"))))
}

fn outcome(cx: &PageContext, agent: &AgentView, step: &StepView) -> Cell {
    match (&step.result, &step.error) {
        (Some(result), _) if result.as_str() == "null" => Cell::empty(),
        (Some(result), _) => Cell::code(shorten(result.as_str(), PREVIEW_CHARS)),
        // Lists omit large results.
        _ if step.state == StepState::Completed => {
            let url = agent_url(cx, agent, "/step", &[("step", step.name.as_str())]);
            Cell::link("Show result", url)
        }
        (None, Some(error)) => Cell::text(shorten(&error.message, PREVIEW_CHARS)).tone(tone(step)),
        (None, None) => job_link(cx, step).unwrap_or_else(Cell::empty),
    }
}

/// Fetches the step that the page's `step` parameter names, from its `turn` or from the journal.
pub(super) async fn fetch_step(cx: &PageContext, agent: &AgentView) -> PageResult<StepView> {
    let name = cx
        .query("step")
        .ok_or_else(|| PageError::invalid("the address must name a step"))?;
    let turn = fetch_finished_turn(cx, agent).await?;
    let mut archived = turn.into_iter().flat_map(|turn| turn.steps);
    if let Some(step) = archived.find(|step| step.name == name) {
        return Ok(step);
    }
    let mut page: Page<StepView> = list_steps(agent).query("step", name).call(cx).await?;
    page.items.pop().ok_or_else(|| {
        PageError::not_found(format!(
            "the journal of {} has no step {name:?}",
            agent.name
        ))
    })
}

pub(super) async fn show(cx: PageContext) -> PageResult {
    let agent = fetch_agent(&cx).await?;
    let step = fetch_step(&cx, &agent).await?;
    let duration = elapsed(&cx, &agent, &step).map(format::duration);
    let mut facts = Facts::new()
        .cell("Full name", Cell::code(&step.name))
        .text("Kind", &step.kind)
        .text("Attempts", step.attempt)
        .cell("Started", Cell::time(&cx, step.started))
        .cell("Finished", Cell::time(&cx, step.finished))
        .cell("Duration", Cell::optional(duration))
        .cell("Effect key", Cell::code(&step.effect_key));
    if let Some(job) = job_link(&cx, &step) {
        facts = facts.cell(format::capitalize(&step.kind), job);
    }
    if step.kind == "local" && agent.node.is_some() {
        let url = agent_url(&cx, &agent, "/stream", &[("step", step.name.as_str())]);
        facts = facts.cell("Streamed text", Cell::link("Show", url));
    }
    let turn = cx.query("turn").unwrap_or_default();
    let query = [("turn", turn), ("step", step.name.as_str())];
    let download_url = agent_url(&cx, &agent, "/value", &query);
    let page = StepPage {
        facts,
        is_result_dropped: step.state == StepState::Completed && step.result.is_none(),
        preview: step.preview.clone(),
        error: step
            .error
            .as_ref()
            .map(|error| format!("{}: {}", error.code, error.message)),
        result: step
            .result
            .as_ref()
            .map(|result| JsonBlock::new(result, download_url)),
    };
    // Disable live refresh for a completed step: its result never changes, and can be large.
    let topics = if step.state == StepState::Completed {
        ""
    } else {
        "agents"
    };
    subpage(&cx, &agent, &label(&step).name)
        .badge(badge(&step))
        .live(topics)
        .render(&cx, &page)
}
