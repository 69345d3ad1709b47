//! Converts records to the API's views.

use prism_agents::{
    AgentCause, AgentReason, AgentRecord, AgentState, Payload, SharedKey, StepError, StepRecord,
    StepState, StepSummary, StepWait,
};
use prism_api::agent::{
    self as api, AgentUsage, AgentView, ApprovalState, ApprovalView, BudgetView, Json, KeyView,
    StepView,
};
use prism_spec::ImageRef;
use prism_state::State;

use crate::{PayloadStore, Result};

/// An agent without its input, result and approvals.
pub fn agent(state: &State, agent: &AgentRecord) -> AgentView {
    let (owner, cause) = (state.owner(agent.id.0), agent.cause());
    let cause = cause.as_ref();
    let spec = state.agent_program(agent).map(|program| &program.instance);
    let node = agent
        .last_node
        .filter(|_| agent.fence > 0)
        .and_then(|no| state.node_by_no(no));
    let holder = state.agents().budget_holder(agent);
    let payer = holder.map_or(agent, |holder| &**holder);
    AgentView {
        id: agent.id,
        name: agent.name.to_string(),
        namespace: agent.namespace.to_string(),
        owner: owner.map(|owner| owner.name.to_string()),
        owner_token: owner.map(|owner| owner.token),
        parent: agent
            .parent
            .and(agent.name.parent())
            .map(|name| name.to_string()),
        forked_from: fork_source(agent),
        agent_type: state.agents().type_of(agent).map(|of| of.name.to_string()),
        version: agent.membership.as_ref().map(|member| member.version),
        state: agent_state(agent),
        reason: cause.map(|cause| cause.reason.to_string()),
        message: cause.map(|cause| message(state, agent, cause)),
        step: cause
            .and_then(|cause| cause.step.as_deref())
            .map(str::to_owned),
        needs_decision: cause.is_some_and(|cause| {
            matches!(
                cause.reason,
                AgentReason::UnknownOutcome | AgentReason::InputChanged
            ) || (cause.reason == AgentReason::Restored && cause.step.is_some())
        }),
        restored: agent.restored && agent.can_continue(),
        divergence: divergence(agent),
        external: agent.external,
        rights: state.agent_rights(agent).next().map(Json::of),
        image: spec.and_then(|spec| match spec.image() {
            ImageRef::Named(name) => Some(name.clone()),
            ImageRef::Host => None,
        }),
        fence: agent.fence,
        instance: agent.instance(),
        node: node.map(|node| node.record().id),
        node_name: node.map(|node| node.record().name.to_string()),
        steps: agent.journal_steps().into(),
        turns: agent.turns.as_ref().map(|turns| turns.last),
        turn_in_progress: agent.open_turn().is_some(),
        upgrade_pending: agent.pending_upgrade().is_some(),
        mailbox: agent.counts.messages.into(),
        children: agent.counts.children.into(),
        forks: 0,
        directory_bytes: Some(agent.directory_bytes()),
        warnings: Some(warnings(agent)),
        approvals: Vec::new(),
        budget: budget(payer),
        usage: usage(payer),
        budget_of: holder.map(|holder| holder.name.to_string()),
        labels: spec.map(|spec| spec.labels.clone()).unwrap_or_default(),
        created: agent.created,
        finished: agent.is_finished().then_some(agent.updated),
        input: None,
        result: None,
    }
}

fn fork_source(agent: &AgentRecord) -> Option<api::ForkSource> {
    agent.fork.as_ref().map(|origin| api::ForkSource {
        agent: origin.name.to_string(),
        id: origin.agent,
        turn: origin.turn,
    })
}

fn usage(agent: &AgentRecord) -> AgentUsage {
    AgentUsage {
        cpu_ms: agent.usage.cpu_time.0,
        wall_ms: agent.usage.wall_time.0,
        tokens: agent.usage.tokens,
        cost: units(agent.usage.cost),
    }
}

fn warnings(agent: &AgentRecord) -> Vec<String> {
    let recorded = agent.warnings().iter().map(ToString::to_string);
    recorded.chain(agent.capacity_warning()).collect()
}

fn budget(agent: &AgentRecord) -> BudgetView {
    let budget = agent.budget.as_deref().copied().unwrap_or_default();
    BudgetView {
        cpu_ms: budget.cpu_time.map(|time| time.0),
        wall_ms: budget.wall_time.map(|time| time.0),
        tokens: budget.tokens,
        cost: budget.cost.map(units),
    }
}

pub(crate) fn units(millionths: u64) -> f64 {
    millionths as f64 / 1e6
}

/// Explains a cause, with its step's preview. The stored message has none, because it also goes
/// to events and webhooks, whose readers may have no access to agents.
pub fn message(state: &State, agent: &AgentRecord, cause: &AgentCause) -> String {
    let label = match cause.reason {
        AgentReason::UnknownOutcome | AgentReason::AttemptsExhausted | AgentReason::Restored => {
            "input"
        }
        AgentReason::InputChanged => "recorded input",
        _ => return cause.message.to_string(),
    };
    let step = cause
        .step
        .as_deref()
        .and_then(|name| state.agents().step(agent.id, name));
    match step.and_then(|step| step.preview.as_deref()) {
        Some(preview) => format!("{}; {label}: {preview}", cause.message),
        None => cause.message.to_string(),
    }
}

/// The divergence that parked an agent.
pub fn divergence(agent: &AgentRecord) -> Option<api::DivergenceView> {
    let found = agent.phase_cause.as_ref()?.divergence.as_ref()?;
    let side = |step: &StepSummary| api::DivergentStep {
        kind: step.kind.to_string(),
        name: step.name.to_string(),
        preview: step.preview.as_deref().map(str::to_owned),
    };
    Some(api::DivergenceView {
        recorded: side(&found.recorded),
        requested: side(&found.requested),
        upgraded: found.upgraded,
        added: found.added,
    })
}

/// Why an agent needs an operator before it reads its mail, if it does.
pub fn blocked(agent: &AgentRecord) -> Option<api::AgentBlocked> {
    let state = agent_state(agent);
    let cause = agent
        .cause()
        .filter(|_| state.is_settled() && agent.can_continue())?;
    Some(api::AgentBlocked {
        state,
        reason: cause.reason.to_string(),
        message: Some(cause.message.to_string()),
    })
}

/// An agent's state.
pub fn agent_state(agent: &AgentRecord) -> api::AgentState {
    match agent.state() {
        AgentState::Pending => api::AgentState::Pending,
        AgentState::Running => api::AgentState::Running,
        AgentState::Waiting => api::AgentState::Waiting,
        AgentState::Paused => api::AgentState::Paused,
        AgentState::Parked => api::AgentState::Parked,
        AgentState::Cancelling => api::AgentState::Cancelling,
        AgentState::Completed => api::AgentState::Completed,
        AgentState::Failed => api::AgentState::Failed,
        AgentState::Cancelled => api::AgentState::Cancelled,
    }
}

/// A step with the given result.
pub fn step(step: &StepRecord, result: Option<Json>) -> StepView {
    StepView {
        name: step.name.to_string(),
        kind: step.kind.as_str().to_owned(),
        state: match step.state {
            StepState::Running => api::StepState::Running,
            StepState::Waiting => api::StepState::Waiting,
            StepState::Retrying => api::StepState::Retrying,
            StepState::Completed => api::StepState::Completed,
            StepState::Failed => api::StepState::Failed,
            StepState::Unknown => api::StepState::Unknown,
            StepState::Cancelled => api::StepState::Cancelled,
        },
        attempt: step.attempt,
        effect_key: step.effect_key.to_string(),
        turn: step.latest_attempt().turn,
        preview: step.preview.as_deref().map(str::to_owned),
        result,
        error: step.error.as_deref().map(error),
        started: step.started,
        finished: step.finished,
        sequence: step.sequence,
        job: step.job(),
    }
}

/// The error of a step or call.
pub fn error(error: &StepError) -> api::StepError {
    api::StepError {
        code: error.code.as_str().to_owned(),
        message: error.message.to_string(),
        kind: error.kind.as_deref().map(str::to_owned),
    }
}

/// A shared key, with its value if that is inline.
pub fn key(key: &SharedKey) -> KeyView {
    KeyView {
        key: key.key.to_string(),
        namespace: key.namespace.to_string(),
        version: key.version,
        size: key.value.size(),
        value: Payload::inline(&key.value).and_then(|text| text.parse().ok()),
    }
}

impl PayloadStore<'_> {
    /// A step with its result.
    pub async fn step_view(self, record: &StepRecord) -> Result<StepView> {
        let result = match &record.result {
            Some(result) => Some(self.load_result(result).await?),
            None => None,
        };
        let mut view = step(record, result);
        if let (Some(shown), Some(error)) = (&mut view.error, &record.error) {
            shown.message = Box::pin(self.error_message(error)).await?;
        }
        Ok(view)
    }

    /// The approval that a step waits for, if any.
    pub async fn approval_view(
        self,
        agent: &AgentRecord,
        step: &StepRecord,
    ) -> Result<Option<ApprovalView>> {
        let Some(StepWait::Approval { prompt, details }) = step.wait.as_deref() else {
            return Ok(None);
        };
        Ok(Some(ApprovalView {
            id: step.effect_key.to_string(),
            agent: agent.name.to_string(),
            namespace: agent.namespace.to_string(),
            step: step.name.to_string(),
            prompt: prompt.to_string(),
            details: self.load_optional(details.as_ref()).await?,
            outcome: ApprovalState::Pending,
            by: None,
            comment: None,
            created: step.started,
            expires: step.due,
        }))
    }
}
