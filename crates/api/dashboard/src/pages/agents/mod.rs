//! Pages and actions for agents.

mod actions;
mod approvals;
mod conversation;
mod divergence;
mod fork;
pub(super) mod json;
mod lineage;
mod list;
mod resume;
mod rollback;
mod send;
mod show;
mod steps;
mod stream;
#[cfg(test)]
mod tests;
mod types;
mod usage;

use axum::Router;
use axum::routing::{get, post};
use prism_api::agent::AgentView;
use prism_api::routes;

use crate::ui::Layout;
use crate::urls::segment;
use crate::{PageContext, PageResult};

const STYLE: &str = "css/agents.css";
const CONVERSATION_STYLE: &str = "css/conversation.css";
/// The end of the conversation, where the effect of a message or an answer appears.
const END_ANCHOR: &str = "#end";
/// Replaces the `/` of a sub-agent's name in paths, because proxies decode or refuse `%2F`.
const SEPARATOR: &str = ":";
/// Replaces the separator inside a key. No name contains it.
const ESCAPED_SEPARATOR: &str = "!";

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/ui/agents", get(list::list))
        .route("/ui/agents/{id}", get(show::show))
        .route("/ui/agents/{id}/logs", get(show::logs))
        .route("/ui/agents/{id}/journal", get(steps::journal))
        .route("/ui/agents/{id}/step", get(steps::show))
        .route("/ui/agents/{id}/stream", get(stream::show))
        .route("/ui/agents/{id}/value", get(json::download))
        .route(
            "/ui/agents/{id}/approvals/{approval}",
            post(approvals::answer),
        )
        .route(
            "/ui/agents/{id}/resume",
            get(resume::show).post(resume::submit),
        )
        .route("/ui/agents/{id}/fork", get(fork::show).post(fork::submit))
        .route("/ui/agents/{id}/messages", post(send::submit))
        .route("/ui/agents/{id}/rollback", post(rollback::submit))
        .route("/ui/agents/{id}/pause", post(actions::pause))
        .route("/ui/agents/{id}/cancel", post(actions::cancel))
        .route("/ui/agents/{id}/remove", post(actions::remove))
}

/// The path of the page of the agent with this name.
pub(super) fn agent_path(name: &str) -> String {
    let name = name.replace(SEPARATOR, ESCAPED_SEPARATOR);
    let segments: Vec<String> = name.split('/').map(segment).collect();
    format!("/ui/agents/{}", segments.join(SEPARATOR))
}

/// The URL of an agent's page or action. It has the ID, because names can be reused.
fn agent_url(cx: &PageContext, agent: &AgentView, suffix: &str, query: &[(&str, &str)]) -> String {
    let mut pairs = vec![("namespace", agent.namespace.as_str())];
    pairs.extend_from_slice(query);
    cx.url_with(&format!("/ui/agents/{}{suffix}", agent.id), &pairs)
}

/// The name or ID in the page's path.
fn selected(cx: &PageContext) -> String {
    cx.param("id")
        .replace(SEPARATOR, "/")
        .replace(ESCAPED_SEPARATOR, SEPARATOR)
}

async fn fetch_agent(cx: &PageContext) -> PageResult<AgentView> {
    routes::AgentGet.at(selected(cx)).call(cx).await
}

fn subpage(cx: &PageContext, agent: &AgentView, title: &str) -> Layout {
    Layout::new(title)
        .crumb(&agent.name, agent_url(cx, agent, "", &[]))
        .asset(STYLE)
        .asset(CONVERSATION_STYLE)
}
