//! The page of one model call, with its bodies.

use askama::Template;
use prism_api::agent::Json;
use prism_api::{ModelCallView, routes};
use prism_types::agent::StepLabel;

use super::{cells, list};
use crate::pages::agents::json::indent;
use crate::ui::{Cell, Facts, Layout, Tone};
use crate::urls::segment;
use crate::{PageContext, PageResult, format};

/// Indentation can multiply the size of a body, so a larger one is shown as it was sent.
const INDENTED_BYTES_MAX: usize = 64 << 10;

#[derive(Template)]
#[template(path = "model_calls/show.html")]
pub(super) struct CallPage {
    message: Option<String>,
    tone: Tone,
    usage: Facts,
    facts: Facts,
    /// The heading and text of each body that was kept.
    bodies: Vec<(&'static str, String)>,
    is_truncated: bool,
}

pub(super) async fn show(cx: PageContext) -> PageResult {
    let call: ModelCallView = routes::ModelCallGet.at(cx.param("id")).call(&cx).await?;
    let others = cx.url_with("/ui/model-calls", &[("work", call.work.as_str())]);
    Layout::new(cells::model(&call))
        .crumb("Model calls", others)
        .subtitle(&call.id)
        .badge(cells::badge(&call))
        .render(&cx, &CallPage::new(&cx, &call))
}

impl CallPage {
    pub(super) fn new(cx: &PageContext, call: &ModelCallView) -> Self {
        let bodies = [("Request", &call.request), ("Response", &call.response)]
            .into_iter()
            .filter_map(|(heading, body)| Some((heading, readable(body.as_deref()?))));
        Self {
            message: call.message.as_deref().map(format::capitalize),
            tone: cells::outcome(call).1,
            usage: usage(call),
            facts: facts(cx, call),
            bodies: bodies.collect(),
            is_truncated: call.bodies_truncated,
        }
    }
}

/// Indents JSON. A stream or a shortened body stays as it is.
fn readable(body: &str) -> String {
    let json = (body.len() <= INDENTED_BYTES_MAX).then(|| body.parse::<Json>().ok());
    json.flatten()
        .map_or_else(|| body.to_owned(), |json| indent(json.as_str()))
}

fn usage(call: &ModelCallView) -> Facts {
    let parts = |parts: &[(u64, &str)]| {
        let used = parts.iter().filter(|(count, _)| *count > 0);
        format::join(used.map(|(count, kind)| format!("{} {kind}", format::count(*count))))
    };
    let cached = parts(&[
        (call.cache_read_tokens, "read from the cache"),
        (call.cache_write_tokens, "written to the cache"),
    ]);
    let reasoning = parts(&[(call.reasoning_tokens, "for reasoning")]);
    let mut cost = cells::cost(call);
    if cells::has_unknown_cost(call) && cells::has_tokens(call) {
        cost = cost.note("the model has no price");
    }
    Facts::new()
        .cell("Cost", cost)
        .cell(
            "Input tokens",
            cells::tokens(call, call.input_tokens).note(cached),
        )
        .cell(
            "Output tokens",
            cells::tokens(call, call.output_tokens).note(reasoning),
        )
        .text("Duration", cells::duration(call.latency_ms))
        .text(
            "Time to first token",
            call.first_token_ms.map(cells::duration).unwrap_or_default(),
        )
}

fn facts(cx: &PageContext, call: &ModelCallView) -> Facts {
    let mut facts = Facts::new().cell("Work", list::work_link(cx, call));
    let work = segment(&call.work);
    if let Some(index) = call.task {
        let url = cx.url_in(&format!("/ui/jobs/{work}/tasks/{index}"), &call.namespace);
        facts = facts.cell("Task", Cell::link(index, url));
    }
    let turn = call.turn.map(|it| it.to_string()).unwrap_or_default();
    if call.turn.is_some() {
        let query = [
            ("namespace", call.namespace.as_str()),
            ("turn", turn.as_str()),
        ];
        let url = cx.url_with(&format!("/ui/agents/{work}"), &query);
        facts = facts.cell("Turn", Cell::link(&turn, url));
    }
    if let Some(step) = &call.step {
        let query = [
            ("namespace", call.namespace.as_str()),
            ("turn", turn.as_str()),
            ("step", step.as_str()),
        ];
        let url = cx.url_with(&format!("/ui/agents/{work}/step"), &query);
        facts = facts.cell(
            "Step",
            Cell::link(StepLabel::of(step, "local", None).name, url),
        );
    }
    facts
        .cell("Started", Cell::time(cx, call.started))
        .text("Requested model", &call.model)
        .text("Provider", &call.provider)
        .text("Server", &call.server)
        .text("Operation", &call.operation)
        .text("Streamed", if call.stream { "Yes" } else { "No" })
        .cell("HTTP status", Cell::optional(call.status))
        .text("Node", &call.node)
        .text("Namespace", &call.namespace)
}
