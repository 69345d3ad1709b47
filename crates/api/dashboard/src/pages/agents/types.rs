//! The table of agent types, and the links to their agents.

use prism_api::agent::{AgentTypeView, AgentView};
use prism_api::{Page, routes};

use crate::api::PageRequest;
use crate::ui::{Cell, Column, Table};
use crate::{PageContext, PageResult};

/// Returns `None` if there are no types.
pub(super) async fn table(cx: &PageContext) -> PageResult<Option<Table>> {
    let page: Page<AgentTypeView> = routes::AgentTypeList
        .forward(cx, &["search"])
        .call(cx)
        .await?;
    let columns = vec![
        Column::text("Name"),
        Column::text("State"),
        Column::number("Version"),
        Column::number("Agents"),
        Column::text("Agents by version").secondary(),
        Column::text("Namespace").secondary(),
        Column::wide("Message").secondary(),
    ];
    let mut table = Table::new(cx, "Agent types", columns);
    for of in &page.items {
        let used = of.versions.iter().filter(|version| version.agents > 0);
        let used = Vec::from_iter(used.map(|it| format!("{} on v{}", it.agents, it.number)));
        let row = vec![
            Cell::link(&of.name, agents_url(cx, &of.name, &of.namespace)),
            Cell::state(of.state),
            Cell::count(of.version.into()),
            Cell::count(of.agents),
            Cell::text(used.join(", ")),
            Cell::text(&of.namespace),
            Cell::optional(of.message.as_deref()),
        ];
        table.row(format!("type-{}-{}", of.namespace, of.name), row);
    }
    Ok((!page.items.is_empty()).then_some(table))
}

/// An agent's type and version, as a link to the other agents of that type.
pub(super) fn link(cx: &PageContext, agent: &AgentView) -> Option<Cell> {
    let (name, version) = agent.agent_type.as_ref().zip(agent.version)?;
    let url = agents_url(cx, name, &agent.namespace);
    Some(Cell::link(format!("{name}, version {version}"), url))
}

fn agents_url(cx: &PageContext, name: &str, namespace: &str) -> String {
    cx.url_with("/ui/agents", &[("namespace", namespace), ("type", name)])
}
