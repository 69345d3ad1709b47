//! Dashboard page that shows the text that an agent's step has streamed.

use askama::Template;
use prism_api::agent::{STREAM_STATE_HEADER, StreamState};
use prism_api::routes;
use prism_frontend::read_body;

use super::json::shorten;
use super::{fetch_agent, subpage};
use crate::api::PageRequest;

use crate::ui::Tone;
use crate::{PageContext, PageResult};

const SHOWN_CHARS: usize = 200_000;

#[derive(Template)]
#[template(path = "agents/stream.html")]
pub(super) struct StreamPage {
    tone: Tone,
    notice: String,
    text: String,
    is_shortened: bool,
}

impl StreamPage {
    pub(super) fn new(state: StreamState, text: &str) -> Self {
        let (tone, notice) = match (state, state.problem()) {
            (_, Some(problem)) => (
                Tone::Bad,
                format!("The text is incomplete: the attempt {problem}."),
            ),
            (StreamState::Completed, _) => (Tone::Good, "The text is complete.".into()),
            (StreamState::Running, _) => (
                Tone::Active,
                "The step is running, so more text may follow.".into(),
            ),
            _ if text.is_empty() => (
                Tone::Warning,
                "The agent's node has no text for this step.".into(),
            ),
            _ => (
                Tone::Warning,
                "The node did not record whether this text is complete.".into(),
            ),
        };
        let shown = shorten(text, SHOWN_CHARS);
        Self {
            tone,
            notice,
            is_shortened: shown != text,
            text: shown,
        }
    }
}

pub(super) async fn show(cx: PageContext) -> PageResult {
    let agent = fetch_agent(&cx).await?;
    let request = routes::AgentStreamGet
        .at(agent.id.to_string())
        .query("namespace", &agent.namespace)
        .query("partial", true)
        .forward(&cx, &["step"]);
    let (state, text) = match request.open(&cx).await {
        Ok(response) => {
            let header = response.headers().get(STREAM_STATE_HEADER);
            let state = header.and_then(|value| StreamState::from_header(value.as_bytes()));
            let text = String::from_utf8_lossy(&read_body(response).await?).into_owned();
            (state.unwrap_or(StreamState::Unknown), text)
        }
        // A step of an earlier turn has left the journal, and may never have streamed.
        Err(error) if error.status.as_u16() == 404 => (StreamState::Unknown, String::new()),
        Err(error) => return Err(error),
    };
    let page = StreamPage::new(state, &text);
    let topics = if state == StreamState::Completed {
        ""
    } else {
        "agents"
    };
    subpage(&cx, &agent, "Streamed text")
        .subtitle(cx.query("step").unwrap_or_default())
        .live(topics)
        .render(&cx, &page)
}
