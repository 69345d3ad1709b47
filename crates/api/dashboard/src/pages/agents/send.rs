//! Sends a message to an agent.

use askama::Template;
use askama::filters::HtmlSafe;
use prism_api::agent::{AgentState, AgentView, Json, MessageBody};
use prism_api::{Op, routes};

use super::{END_ANCHOR, agent_url, fetch_agent, subpage};
use crate::api::PageRequest;
use crate::{FormData, PageContext, PageError, PageResult, format};

#[derive(Template)]
#[template(path = "agents/send.html")]
pub(super) struct SendForm {
    url: String,
    form: FormData,
    error: Option<String>,
}

impl HtmlSafe for SendForm {}

impl SendForm {
    /// Returns `None` if the API would refuse the message.
    pub(super) fn offer(cx: &PageContext, agent: &AgentView) -> Option<Self> {
        let has_ended = matches!(agent.state, AgentState::Completed | AgentState::Cancelled);
        let is_allowed = cx.can_in(Op::AgentSend, &agent.namespace);
        (is_allowed && !has_ended).then(|| Self::new(cx, agent))
    }

    fn new(cx: &PageContext, agent: &AgentView) -> Self {
        Self {
            url: agent_url(cx, agent, "/messages", &[]),
            form: FormData::default(),
            error: None,
        }
    }
}

pub(super) async fn submit(cx: PageContext, form: FormData) -> PageResult {
    // Sending to a name could create an agent, so the agent is looked up first.
    let agent = fetch_agent(&cx).await?;
    let error = match send(&cx, &agent, &form).await {
        Ok(_) => return cx.redirect(&(agent_url(&cx, &agent, "", &[]) + END_ANCHOR)),
        Err(error) if error.status.is_client_error() => error,
        Err(error) => return Err(error),
    };
    let page = SendForm {
        form,
        error: Some(format::capitalize(&error.message)),
        ..SendForm::new(&cx, &agent)
    };
    subpage(&cx, &agent, "Send a message")
        .status(error.status)
        .render(&cx, &page)
}

async fn send(cx: &PageContext, agent: &AgentView, form: &FormData) -> PageResult {
    let request = routes::AgentSend.at(agent.id.to_string());
    request.exact_json(&message(form)?).open(cx).await
}

pub(super) fn message(form: &FormData) -> PageResult<MessageBody> {
    // Browsers send line breaks as CRLF.
    let text = form.get("message").replace("\r\n", "\n");
    if text.trim().is_empty() {
        return Err(PageError::invalid("the message is empty; enter its text"));
    }
    let body = match form.get("format") {
        "json" => form.parse::<Json>("message")?,
        _ => Json::of(&text),
    };
    Ok(MessageBody {
        subject: form.optional("subject")?,
        body,
    })
}
