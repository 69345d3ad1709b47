//! The agents that an agent was forked from, and its own forks.

use askama::Template;
use askama::filters::HtmlSafe;
use prism_api::agent::{AgentView, ForkSource};
use prism_api::{Page, routes};

use super::agent_url;
use crate::api::PageRequest;
use crate::ui::{Cell, Column, Table};
use crate::{PageContext, PageResult};

/// Each ancestor costs a request. The oldest one shown links to its own lineage.
const ANCESTORS_SHOWN: usize = 5;
const FORKS_SHOWN: u32 = 10;

#[derive(Template)]
#[template(path = "agents/lineage.html")]
pub(super) struct Lineage {
    agents: Table,
    all_forks_url: Option<String>,
}

impl HtmlSafe for Lineage {}

/// An original, as its fork names it. The view is `None` if the agent is deleted or forbidden.
type Ancestor = (ForkSource, Option<AgentView>);

impl Lineage {
    /// Returns `None` for an agent that is no fork and has none.
    pub(super) async fn fetch(cx: &PageContext, agent: &AgentView) -> PageResult<Option<Self>> {
        if agent.forked_from.is_none() && agent.forks == 0 {
            return Ok(None);
        }
        let (mut ancestors, mut next) = (Vec::<Ancestor>::new(), agent.forked_from.clone());
        while let Some(source) = next.take_if(|_| ancestors.len() < ANCESTORS_SHOWN) {
            let request = routes::AgentGet
                .at(source.id.to_string())
                .query("namespace", &agent.namespace);
            let view: Option<AgentView> = request.optional(cx).await?;
            next = view.as_ref().and_then(|it| it.forked_from.clone());
            ancestors.push((source, view));
        }
        let request = routes::AgentList
            .query("namespace", &agent.namespace)
            .query("forked_from", agent.id)
            .query("limit", FORKS_SHOWN);
        let forks: Option<Page<AgentView>> = match agent.forks {
            0 => None,
            _ => request.optional(cx).await?,
        };
        let forks = forks.map(|page| page.items).unwrap_or_default();
        Ok(Some(Self::new(cx, agent, &ancestors, &forks)))
    }

    /// `ancestors` has the nearest first, and `forks` the newest.
    pub(super) fn new(
        cx: &PageContext,
        agent: &AgentView,
        ancestors: &[Ancestor],
        forks: &[AgentView],
    ) -> Self {
        let columns = vec![
            Column::text("Agent"),
            Column::text("State"),
            Column::text("Forked from"),
            Column::number("Created").secondary(),
        ];
        let mut agents = Table::new(cx, "Lineage", columns);
        let link = |it: &AgentView| Cell::link(&it.name, agent_url(cx, it, "", &[]));
        for (source, view) in ancestors.iter().rev() {
            let cells = match view {
                Some(view) => row(cx, view, link(view)),
                None => vec![
                    Cell::text(&source.agent),
                    Cell::text("No longer available"),
                    Cell::empty(),
                    Cell::empty(),
                ],
            };
            agents.row(format!("lineage-{}", source.id), cells);
        }
        let own = Cell::text(&agent.name).note("this agent");
        agents.row(format!("lineage-{}", agent.id), row(cx, agent, own));
        for fork in forks.iter().rev() {
            agents.row(format!("lineage-{}", fork.id), row(cx, fork, link(fork)));
        }
        let filter = [
            ("namespace", agent.namespace.as_str()),
            ("forked_from", agent.name.as_str()),
        ];
        Self {
            agents,
            all_forks_url: (agent.forks > u64::from(FORKS_SHOWN))
                .then(|| cx.url_with("/ui/agents", &filter)),
        }
    }
}

fn row(cx: &PageContext, agent: &AgentView, name: Cell) -> Vec<Cell> {
    vec![
        name,
        Cell::state(agent.state),
        Cell::optional(agent.fork_origin()),
        Cell::ago(cx, agent.created),
    ]
}
