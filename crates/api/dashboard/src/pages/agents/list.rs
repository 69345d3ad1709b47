//! The list of agents, below their pending approvals.

use askama::Template;
use prism_api::agent::{AgentState, AgentView};
use prism_api::{Page, routes};

use super::approvals::Approvals;
use super::json::shorten;
use super::{STYLE, agent_url};
use crate::api::PageRequest;
use crate::ui::{Cell, Column, Filters, Layout, Table};
use crate::{PageContext, PageResult, format};

const MESSAGE_CHARS: usize = 160;

#[derive(Template)]
#[template(path = "agents/list.html")]
struct ListPage {
    approvals: Approvals,
    types: Option<Table>,
    agents: Table,
}

pub(super) async fn list(cx: PageContext) -> PageResult {
    let request = routes::AgentList
        .query("search", cx.query("search").unwrap_or_default().trim())
        .forward(&cx, &["state", "label", "parent", "type", "forked_from"]);
    let agents: Page<AgentView> = request.paged(&cx).call(&cx).await?;
    let approvals = Approvals::fetch(&cx, None).await?;
    let filters = Filters::new(&cx)
        .search("search", "Name or ID")
        .search("label", "Label (key=value)")
        .select("state", "State", AgentState::ALL);
    let page = ListPage {
        approvals,
        types: super::types::table(&cx).await?,
        agents: table(&cx, "Agents", &agents.items)
            .filters(filters)
            .empty("No agents found. Start one with prismctl agent run.")
            .next(agents.next),
    };
    let title = match (cx.query("parent"), cx.query("forked_from")) {
        (Some(parent), _) => format!("Sub-agents of {parent}"),
        (None, Some(original)) => format!("Forks of {original}"),
        (None, None) => cx
            .query("type")
            .map_or("Agents".to_owned(), |of| format!("Agents of type {of}")),
    };
    let layout = Layout::new(title).asset(STYLE).asset("js/approvals.js");
    // A search can read every agent's name, so it must not repeat by itself.
    match cx.query("search") {
        Some(_) => layout.render(&cx, &page),
        None => layout.live("agents").render(&cx, &page),
    }
}

pub(super) fn table(cx: &PageContext, label: &str, agents: &[AgentView]) -> Table {
    let columns = vec![
        Column::text("Name"),
        Column::text("State"),
        Column::number("Steps"),
        Column::number("Reported tokens").secondary(),
        Column::number("Reported cost").secondary(),
        Column::text("Namespace").secondary(),
        Column::number("Created").secondary(),
        Column::wide("Message").secondary(),
    ];
    let mut table = Table::new(cx, label, columns);
    for agent in agents {
        let version = agent.version.map(|number| format!("version {number}"));
        let origin = agent.fork_origin().map(|it| format!("fork of {it}"));
        let row = vec![
            Cell::link(&agent.name, agent_url(cx, agent, "", &[]))
                .note(format::join(version.iter().chain(&origin))),
            Cell::state(agent.state),
            Cell::count(agent.steps),
            Cell::count(agent.usage.tokens),
            Cell::text(agent.usage.cost),
            Cell::text(&agent.namespace),
            Cell::ago(cx, agent.created),
            Cell::optional(
                agent
                    .message
                    .as_deref()
                    .map(|text| shorten(text, MESSAGE_CHARS)),
            ),
        ];
        table.row(agent.id, row);
    }
    table
}
