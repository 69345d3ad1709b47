//! Counts and lists stopped agents, pending approvals and blocked saves.

use prism_agent_service::views;
use prism_agents::{AgentRecord, StepWait};
use prism_api::agent::{AgentView, preview};
use prism_api::{AgentCounts, Op, OverviewAgent};
use prism_state::State;
use prism_types::Name;

use crate::app::App;
use crate::handler::api_request::ApiRequest;

/// The `reason` of an agent whose only problem is a blocked save.
pub(crate) const SAVE_BLOCKED: &str = "save_blocked";

pub(crate) fn count(app: &App, state: &State, includes: impl Fn(&Name) -> bool) -> AgentCounts {
    let mut counts = AgentCounts::default();
    for entry in state
        .agents()
        .attention()
        .filter(|entry| includes(entry.namespace))
    {
        counts.total += entry.total as u64;
        counts.parked += entry.parked.len() as u64;
        counts.pending_approvals += entry.approvals.len() as u64;
    }
    let blocked = app.agents().blocked_agents(state).into_iter();
    counts.blocked_saves = blocked.filter(|agent| includes(&agent.namespace)).count() as u64;
    counts
}

/// The number of rows that [`list`] would return without a limit.
pub(crate) fn total(app: &App, state: &State, request: &ApiRequest) -> u64 {
    if !request.may_call(Op::AgentGet) {
        return 0;
    }
    let (agents, visibility) = (state.agents(), request.visibility());
    let namespaces = agents.attention().map(|entry| entry.namespace);
    let visible = namespaces.filter(|namespace| visibility.searches(namespace));
    let halted: usize = visible.map(|it| agents.halted_count(it)).sum();
    let counts = count(app, state, |namespace| visibility.searches(namespace));
    halted as u64 + counts.parked + counts.pending_approvals + counts.blocked_saves
}

/// The newest agents with each problem, up to `limit` for each.
pub(crate) fn list(
    app: &App,
    state: &State,
    request: &ApiRequest,
    limit: usize,
) -> Vec<OverviewAgent> {
    if !request.may_call(Op::AgentGet) {
        return Vec::new();
    }
    let (agents, visibility) = (state.agents(), request.visibility());
    let row = |agent: &AgentRecord, message: String| OverviewAgent {
        name: agent.name.to_string(),
        namespace: agent.namespace.clone(),
        state: views::agent_state(agent),
        message,
    };
    let (mut parked, mut halted, mut approvals) = (Vec::new(), Vec::new(), Vec::new());
    for entry in agents
        .attention()
        .filter(|entry| visibility.searches(entry.namespace))
    {
        parked.extend(entry.parked.iter().rev().take(limit).copied());
        halted.extend(agents.newest_halted(entry.namespace, limit));
        approvals.extend(entry.approvals.iter().rev().take(limit).cloned());
    }
    parked.sort_unstable();
    halted.sort_unstable();
    approvals.sort_unstable();
    let blocked = app
        .agents()
        .blocked_agents(state)
        .into_iter()
        .rev()
        .filter(|agent| visibility.searches(&agent.namespace))
        .filter_map(|agent| Some(row(agent, app.agents().blocked_save(agent)?)));
    let stopped = |id| {
        let agent = agents.agent(id)?;
        let message = agent.cause().map(|it| views::message(state, agent, &it));
        Some(row(agent, message.unwrap_or_default()))
    };
    let approvals = approvals.into_iter().rev().filter_map(|(id, step)| {
        let StepWait::Approval { prompt, .. } = agents.step(id, &step)?.wait.as_deref()? else {
            return None;
        };
        let agent = agents.agent(id)?;
        Some(row(
            agent,
            format!("needs approval: {}", preview::shorten(prompt)),
        ))
    });
    blocked
        .take(limit)
        .chain(parked.into_iter().rev().filter_map(stopped).take(limit))
        .chain(halted.into_iter().rev().filter_map(stopped).take(limit))
        .chain(approvals.take(limit))
        .collect()
}

/// An agent's view, whose message includes a blocked save.
pub(super) fn view(app: &App, state: &State, agent: &AgentRecord) -> AgentView {
    let mut view = views::agent(state, agent);
    if let Some(blocked) = app.agents().blocked_save(agent) {
        view.reason.get_or_insert_with(|| SAVE_BLOCKED.to_owned());
        view.message = Some(match view.message.take() {
            Some(message) => format!("{message}; {blocked}"),
            None => blocked,
        });
    }
    view
}
