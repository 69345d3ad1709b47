//! Returns an agent's type to an earlier version.

use prism_api::agent::{AgentTypeRollbackBody, AgentTypeState, AgentTypeView, AgentView};
use prism_api::{Op, routes};

use super::{agent_url, fetch_agent};
use crate::api::PageRequest;
use crate::pages::model_calls::cells::counted;
use crate::ui::Action;
use crate::{FormData, PageContext, PageError, PageResult};

pub(super) async fn fetch_type(
    cx: &PageContext,
    agent: &AgentView,
) -> PageResult<Option<AgentTypeView>> {
    let Some(name) = &agent.agent_type else {
        return Ok(None);
    };
    let request = routes::AgentTypeGet
        .at(name)
        .query("namespace", &agent.namespace);
    request.optional(cx).await
}

/// The form names the version, so that a second click or another deploy cannot change the target.
pub(super) fn button(cx: &PageContext, agent: &AgentView, of: &AgentTypeView) -> Option<Action> {
    let version = of.rollback_version?;
    let url = agent_url(cx, agent, "/rollback", &[]);
    let question = format!(
        "Roll back the type {} from version {} to version {version}? It has {}.",
        of.name,
        of.version,
        counted(of.agents, "agent")
    );
    let action = Action::new(cx, Op::AgentTypeRollback, "Roll back type", url)
        .within(cx, &agent.namespace)
        .hidden("version", version)
        .confirm(question)
        .when(of.state != AgentTypeState::Removing && cx.acts_as_owner(of.owner.as_deref()));
    Some(action)
}

pub(super) async fn submit(cx: PageContext, form: FormData) -> PageResult {
    let agent = fetch_agent(&cx).await?;
    let Some(name) = &agent.agent_type else {
        return Err(PageError::invalid(format!(
            "agent {} has no type",
            agent.name
        )));
    };
    let body = AgentTypeRollbackBody {
        version: Some(form.parse("version")?),
    };
    let request = routes::AgentTypeRollback
        .at(name)
        .query("namespace", &agent.namespace);
    request.exact_json(&body).open(&cx).await?;
    cx.redirect(&agent_url(&cx, &agent, "", &[]))
}
