//! Pauses, cancels and removes agents.

use prism_api::agent::{AgentState, AgentView};
use prism_api::{ApiRequest, ModelBudgetView, Op, routes};

use super::{agent_url, selected, usage};
use crate::api::PageRequest;
use crate::pages::model_calls::{budget_url, can_change, is_spent};
use crate::ui::{Action, Layout};
use crate::{PageContext, PageResult};

/// Adds the buttons that fit the agent's state.
pub(super) fn add_buttons(
    cx: &PageContext,
    agent: &AgentView,
    models: Option<&ModelBudgetView>,
    mut layout: Layout,
) -> Layout {
    let (name, state) = (&agent.name, agent.state);
    let url = |suffix: &str| agent_url(cx, agent, suffix, &[]);
    let is_active = !state.is_finished() && state != AgentState::Cancelling;
    let can_resume = matches!(
        state,
        AgentState::Paused | AgentState::Parked | AgentState::Failed
    ) && agent.reason.as_deref() != Some("parent_paused");
    let needs_form =
        agent.divergence.is_some() || agent.needs_decision || usage::is_over_budget(agent);
    // Such an agent continues by itself once the limit is raised.
    let has_spent_models =
        agent.reason.as_deref() == Some("budget_reached") && models.is_some_and(is_spent);
    if has_spent_models && models.is_some_and(|budget| can_change(cx, budget)) {
        layout = layout.link("Raise model budget…", budget_url(cx, &agent.id.to_string()));
    }
    if can_resume && needs_form && cx.can_in(Op::AgentResume, &agent.namespace) {
        layout = layout.link("Resume…", url("/resume"));
    }
    let resume =
        Action::new(cx, Op::AgentResume, "Resume", url("/resume")).within(cx, &agent.namespace);
    let pause =
        Action::new(cx, Op::AgentPause, "Pause", url("/pause")).within(cx, &agent.namespace);
    let cancel = Action::new(cx, Op::AgentCancel, "Cancel", url("/cancel"))
        .within(cx, &agent.namespace)
        .confirm(format!(
            "Cancel {name} with its sub-agents and jobs? It cannot be resumed."
        ));
    let remove = Action::new(cx, Op::AgentDelete, "Remove", url("/remove"))
        .within(cx, &agent.namespace)
        .with_impact(cx, agent.id)
        .confirm(format!(
            "Stop {name} and its sub-agents, and delete their steps and files?"
        ));
    layout
        .action(
            resume
                .primary()
                .when(can_resume && !needs_form && !has_spent_models),
        )
        .action(pause.when(is_active && !state.is_settled()))
        .action(cancel.when(is_active))
        .action(remove)
}

pub(super) async fn pause(cx: PageContext) -> PageResult {
    change(&cx, Op::AgentPause).await
}

pub(super) async fn cancel(cx: PageContext) -> PageResult {
    change(&cx, Op::AgentCancel).await
}

async fn change(cx: &PageContext, op: Op) -> PageResult {
    let agent: AgentView = ApiRequest::new(op)
        .at(selected(cx))
        .returning()
        .call(cx)
        .await?;
    cx.redirect(&agent_url(cx, &agent, "", &[]))
}

pub(super) async fn remove(cx: PageContext) -> PageResult {
    routes::AgentDelete.at(selected(&cx)).open(&cx).await?;
    cx.redirect(&cx.url("/ui/agents"))
}
