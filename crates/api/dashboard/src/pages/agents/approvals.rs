//! Pending approvals, with a form to answer each.

use askama::Template;
use askama::filters::HtmlSafe;
use prism_api::agent::{AgentView, ApprovalAnswer, ApprovalView};
use prism_api::{Op, Page, routes};
use prism_types::agent::StepLabel;

use super::json::JsonBlock;
use super::{END_ANCHOR, agent_path, selected};
use crate::api::PageRequest;
use crate::ui::Cell;
use crate::urls::segment;
use crate::{FormData, PageContext, PageResult};

/// Few enough that the rest of the page stays in view.
const PAGE_SIZE: u32 = 5;
/// The page's table already uses `cursor`.
const CURSOR: &str = "approvals";

#[derive(Template)]
#[template(path = "agents/approvals.html")]
pub(super) struct Approvals {
    cards: Vec<ApprovalCard>,
    /// The agent whose page shows the approvals; empty on the list.
    from_agent: String,
    from_namespace: String,
    first_page: Option<String>,
    next_page: Option<String>,
}

impl HtmlSafe for Approvals {}

struct ApprovalCard {
    /// Unique, so that a live update cannot move a comment to another request.
    id: String,
    prompt: String,
    details: Option<JsonBlock>,
    agent: Cell,
    step: String,
    asked: Cell,
    expires: Option<Cell>,
    url: String,
    can_answer: bool,
}

impl Approvals {
    /// Fetches those of an agent and its descendants, or else those of the selected namespace.
    pub(super) async fn fetch(cx: &PageContext, agent: Option<&AgentView>) -> PageResult<Self> {
        let mut call = routes::ApprovalList
            .query("limit", PAGE_SIZE)
            .query("cursor", cx.query(CURSOR).unwrap_or_default());
        if let Some(agent) = agent {
            call = call
                .query("agent", &agent.name)
                .query("namespace", &agent.namespace);
        }
        Ok(Self::new(cx, call.call(cx).await?))
    }

    pub(super) fn new(cx: &PageContext, page: Page<ApprovalView>) -> Self {
        Self {
            cards: page
                .items
                .into_iter()
                .map(|approval| card(cx, approval))
                .collect(),
            from_agent: selected(cx),
            from_namespace: cx.query("namespace").unwrap_or_default().to_owned(),
            first_page: cx.query(CURSOR).map(|_| cx.here(&[(CURSOR, "")])),
            next_page: page
                .next
                .map(|cursor| cx.here(&[(CURSOR, cursor.as_str())])),
        }
    }
}

fn card(cx: &PageContext, approval: ApprovalView) -> ApprovalCard {
    let (path, id) = (agent_path(&approval.agent), segment(&approval.id));
    let namespace = &approval.namespace;
    ApprovalCard {
        id: format!("approval-{namespace}-{}-{id}", segment(&approval.agent)),
        details: approval.details.as_ref().map(JsonBlock::whole),
        agent: Cell::link(&approval.agent, cx.url_in(&path, namespace)).note(namespace),
        asked: Cell::ago(cx, approval.created),
        expires: approval.expires.map(|at| Cell::ago(cx, at)),
        url: cx.url_in(&format!("{path}/approvals/{id}"), namespace),
        can_answer: cx.can_in(Op::AgentApprove, namespace.as_str()),
        prompt: approval.prompt,
        step: StepLabel::of(&approval.step, "approval", None).name,
    }
}

pub(super) async fn answer(cx: PageContext, form: FormData) -> PageResult {
    let comment: Option<String> = form.optional("comment")?;
    let answer = ApprovalAnswer {
        approve: form.parse("approve")?,
        // Browsers send line breaks as CRLF.
        comment: comment.map(|text| text.replace("\r\n", "\n")),
    };
    routes::AgentApprove
        .at(selected(&cx))
        .at(cx.param("approval"))
        .exact_json(&answer)
        .open(&cx)
        .await?;
    let (path, anchor) = match form.get("from_agent") {
        "" => ("/ui/agents".to_owned(), ""),
        name => (agent_path(name), END_ANCHOR),
    };
    cx.redirect(&(cx.url_in(&path, form.get("from_namespace")) + anchor))
}
