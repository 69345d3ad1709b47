//! An agent's page, and the page of its logs.

use askama::Template;
use prism_api::agent::{AgentState, AgentTypeView, AgentView, Json};
use prism_api::{Op, Page, routes};

use super::approvals::Approvals;
use super::conversation::Conversation;
use super::json::JsonBlock;
use super::lineage::Lineage;
use super::send::SendForm;
use super::steps::{self, Timeline};
use super::{
    CONVERSATION_STYLE, STYLE, actions, agent_path, agent_url, fetch_agent, list, rollback,
    subpage, usage,
};
use crate::pages::logs::{LogSource, viewer};
use crate::pages::model_calls::cells::counted;
use crate::pages::model_calls::{ModelSection, fetch_budget};
use crate::pages::workloads::cells;
use crate::ui::{Badge, Cell, Explain, Facts, Layout, Table, Tone};
use crate::{PageContext, PageResult, format};

const CHILDREN_SHOWN: u32 = 10;

#[derive(Template)]
#[template(path = "agents/show.html")]
struct AgentPage {
    explain: Option<Explain>,
    message: Option<String>,
    tone: Tone,
    halted_rollout: Option<String>,
    divergence: Option<Table>,
    /// Set for an agent that uses turns. It replaces the timeline.
    conversation: Option<Conversation>,
    unread: Option<String>,
    send: Option<SendForm>,
    models: ModelSection,
    facts: Facts,
    usage: Facts,
    approvals: Approvals,
    result: Option<JsonBlock>,
    lineage: Option<Lineage>,
    children: Option<Table>,
    all_children_url: Option<String>,
    /// An agent whose journal is lost must still have a page.
    timeline: Option<PageResult<Timeline>>,
    input: Option<JsonBlock>,
}

#[derive(Template)]
#[template(path = "agents/logs.html")]
struct LogsPage {
    viewer: String,
    is_active: bool,
}

pub(super) async fn show(cx: PageContext) -> PageResult {
    let agent = fetch_agent(&cx).await?;
    let id = agent.id.to_string();
    let explain = match agent.state {
        AgentState::Pending => Some(Explain::fetch(&cx, &id).await?),
        _ => None,
    };
    let approvals = Approvals::fetch(&cx, Some(&agent)).await?;
    let children = fetch_children(&cx, &agent).await?;
    let lineage = Lineage::fetch(&cx, &agent).await?;
    let of = rollback::fetch_type(&cx, &agent).await?;
    let budget = fetch_budget(&cx, &id).await;
    let mut models = ModelSection::totals(&cx, &budget);
    let budget = budget.ok().flatten();
    let (conversation, timeline) = if agent.turns.is_some() {
        let turns = Conversation::fetch(&cx, &agent, budget.is_some()).await;
        (Some(turns), None)
    } else {
        models = models.with_latest(&cx, &id).await;
        (None, Some(Timeline::fetch(&cx, &agent).await))
    };
    let block = |field: &str, value: Option<&Json>| {
        let url = agent_url(&cx, &agent, "/value", &[("field", field)]);
        value
            .filter(|value| value.as_str() != "null")
            .map(|value| JsonBlock::new(value, url))
    };
    let page = AgentPage {
        explain,
        message: agent.message.as_deref().map(format::capitalize),
        tone: match agent.reason.as_deref() {
            Some("save_blocked") => Tone::Bad,
            _ => Tone::of_state(agent.state.as_str()),
        },
        halted_rollout: of.as_ref().and_then(halted_rollout),
        divergence: super::divergence::table(&cx, &agent),
        conversation,
        unread: (agent.mailbox > 0).then(|| counted(agent.mailbox, "unread message")),
        send: SendForm::offer(&cx, &agent),
        models,
        facts: facts(&cx, &agent),
        usage: usage::facts(&agent),
        approvals,
        result: block("result", agent.result.as_ref()),
        lineage,
        children,
        all_children_url: all_children_url(&cx, &agent),
        timeline,
        input: block("input", agent.input.as_ref()),
    };
    let layout = layout(&cx, &agent, of.as_ref());
    actions::add_buttons(&cx, &agent, budget.as_ref(), layout).render(&cx, &page)
}

fn halted_rollout(of: &AgentTypeView) -> Option<String> {
    let (version, cause) = (of.version, of.message.as_ref()?);
    Some(format!(
        "The rollout of version {version} has halted: {cause}"
    ))
}

fn all_children_url(cx: &PageContext, agent: &AgentView) -> Option<String> {
    let by_parent = [
        ("namespace", agent.namespace.as_str()),
        ("parent", agent.name.as_str()),
    ];
    (agent.children > u64::from(CHILDREN_SHOWN)).then(|| cx.url_with("/ui/agents", &by_parent))
}

async fn fetch_children(cx: &PageContext, agent: &AgentView) -> PageResult<Option<Table>> {
    if agent.children == 0 {
        return Ok(None);
    }
    let request = routes::AgentList
        .query("namespace", &agent.namespace)
        .query("parent", &agent.name)
        .query("limit", CHILDREN_SHOWN);
    let page: Page<AgentView> = request.call(cx).await?;
    let table = list::table(cx, "Sub-agents", &page.items);
    Ok(Some(match page.next {
        Some(_) => table.total(agent.children),
        None => table,
    }))
}

fn layout(cx: &PageContext, agent: &AgentView, of: Option<&AgentTypeView>) -> Layout {
    let id = agent.id.to_string();
    let mut layout = Layout::new(&agent.name)
        .subtitle(&id)
        .badge(Badge::state(agent.state))
        .asset(STYLE)
        .asset(CONVERSATION_STYLE)
        .asset("js/approvals.js")
        .live("agents");
    if agent.turns.is_some() {
        layout = layout.link("Journal", agent_url(cx, agent, "/journal", &[]));
    }
    if agent.fence > 0 && !agent.external && cx.can(Op::AgentLogLines) {
        layout = layout.link("Logs", agent_url(cx, agent, "/logs", &[]));
    }
    if cx.can(Op::EventList) {
        layout = layout.link(
            "Events",
            cx.url_with("/ui/events", &[("subject", id.as_str())]),
        );
    }
    match of.and_then(|of| rollback::button(cx, agent, of)) {
        Some(button) => layout.action(button),
        None => layout,
    }
}

fn facts(cx: &PageContext, agent: &AgentView) -> Facts {
    let mut facts = Facts::new();
    if let Some(step) = &agent.step {
        facts = facts.cell("Stopped at", steps::link(cx, agent, step));
    }
    if let Some(link) = super::types::link(cx, agent) {
        facts = facts.cell("Type", link);
    }
    if let Some(parent) = &agent.parent {
        let url = cx.url_in(&agent_path(parent), &agent.namespace);
        facts = facts.cell("Parent", Cell::link(parent, url));
    }
    if let (Some(id), Some(name)) = (agent.node, &agent.node_name) {
        let label = if agent.instance.is_some() {
            "Node"
        } else {
            "Last node"
        };
        facts = facts.cell(
            label,
            Cell::link(name, cx.url(&format!("/ui/nodes/{id}"))).checked(cx),
        );
    }
    // A conversation shows the unread messages at its end.
    if agent.turns.is_none() {
        facts = facts.cell("Unread messages", Cell::count(agent.mailbox));
    }
    facts
        .text(
            "Rights",
            agent
                .rights
                .as_ref()
                .map_or("Inherited from its owner", |rights| rights.as_str()),
        )
        .text(
            "Budget shared with",
            agent.budget_of.as_deref().unwrap_or_default(),
        )
        .text("Program", if agent.external { "External" } else { "" })
        .text(
            "Image",
            cells::image_name(agent.image.as_deref().unwrap_or_default()),
        )
        .cell("Runs", Cell::count(agent.fence))
        .text("Namespace", &agent.namespace)
        .text("Owner", agent.owner.as_deref().unwrap_or_default())
        .text("Labels", cells::labels(&agent.labels))
        .cell("Created", Cell::time(cx, agent.created))
        .text(
            "Finished",
            agent.finished.map(|at| cx.time(at)).unwrap_or_default(),
        )
}

pub(super) async fn logs(cx: PageContext) -> PageResult {
    let agent = fetch_agent(&cx).await?;
    let id = agent.id.to_string();
    let source = LogSource::Agent(&id);
    let page = LogsPage {
        viewer: viewer(&cx, &source, false)?,
        is_active: !agent.state.is_finished() && cx.query("until").is_none(),
    };
    subpage(&cx, &agent, "Logs")
        .badge(Badge::state(agent.state))
        .live("agents")
        .render(&cx, &page)
}
