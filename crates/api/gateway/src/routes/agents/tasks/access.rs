//! Decides who a caller is, and which types and tasks it sees.

use std::sync::Arc;

use prism_agent_service::{TaskDetail, TaskSnapshot};
use prism_agents::AgentType;
use prism_api::agent::{AgentTaskView, AgentTypeView};
use prism_api::{Op, Role, Route};
use prism_state::State;
use prism_types::{Name, Reason};

use super::address::{ContextPrefix, TaskAddress};
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::routes::agents::{missing, path_text, types};

/// Whether the request's token sees a type. A caller token sees only its own.
pub(crate) fn shows(request: &ApiRequest, of: &AgentType) -> bool {
    let only = request.caller.as_ref().and_then(|caller| caller.agent);
    only.is_none_or(|id| id == of.id)
}

/// Whether the request's token may start work on a type's agents, as a call or as a task.
pub(crate) fn may_call(state: &State, request: &ApiRequest, of: &AgentType) -> bool {
    let Some(caller) = request.caller.clone() else {
        return false;
    };
    if state
        .token(caller.token)
        .is_some_and(|it| it.caller.is_some())
    {
        let route = Route::of(Op::AgentTaskCreate);
        return shows(request, of)
            && of.listing.a2a.is_some()
            && route.authorize(Role::Submitter, &caller.scope).is_ok();
    }
    let route = Route::of(Op::AgentCallCreate);
    let caller = caller.in_namespace(&of.namespace, route);
    caller.is_ok_and(|it| route.authorize(it.role, &it.scope).is_ok())
}

/// Removes the parts of a type's view that concern its operators, if the token is a caller token.
pub(crate) fn redact(request: &ApiRequest, view: AgentTypeView) -> AgentTypeView {
    if request.caller.as_ref().is_none_or(|it| it.agent.is_none()) {
        return view;
    }
    AgentTypeView {
        owner: None,
        message: None,
        agents: 0,
        versions: Vec::new(),
        schedule: None,
        labels: Default::default(),
        rollback_version: None,
        ..view
    }
}

/// One caller of one type that is served over A2A.
#[derive(Clone, Debug)]
pub(crate) struct TaskCaller {
    pub of: Arc<AgentType>,
    pub prefix: ContextPrefix,
    /// Whether the token is a caller token, whose holder is outside the team that runs the type.
    is_outsider: bool,
    sees_details: bool,
}

impl TaskCaller {
    /// The caller of the type in the path.
    pub async fn of(app: &App, request: &ApiRequest) -> ApiResult<Self> {
        let of = types::find(app, request).await?;
        if of.listing.a2a.is_none() {
            return Err(ApiError::not_found(format!(
                "agent type {} is not served over A2A; deploy it with --a2a",
                of.name
            )));
        }
        let read = |s: &State| {
            let token = s.token(request.caller.as_ref()?.token)?;
            // A user's logins share a principal. The tokens that a user creates may be for others.
            // A name has no dot, so it cannot pass for a token.
            let identity = match &token.caller {
                Some(grant) => grant.name.to_string(),
                None => format!("token.{}", s.principal(token.id)),
            };
            Some((identity, token.caller.as_ref().map(|grant| grant.approves)))
        };
        let revoked = || ApiError::new(Reason::Unauthenticated, "the token was revoked");
        let (identity, approves) = app.control.read(read).await.ok_or_else(revoked)?;
        Ok(Self {
            prefix: ContextPrefix::new(&of.name, &identity),
            of,
            is_outsider: approves.is_some(),
            sees_details: approves.unwrap_or(true),
        })
    }

    pub fn namespace(&self) -> &Name {
        &self.of.namespace
    }

    pub fn read(&self, state: &State, address: &TaskAddress) -> Option<TaskSnapshot> {
        let (table, name) = (state.agents(), self.prefix.agent(&address.context).ok()?);
        let agent = table.named(self.namespace(), &name)?;
        let task = table.task(agent, address.key)?;
        Some(TaskSnapshot::new(table, agent, task))
    }

    pub async fn require(&self, app: &App, address: &TaskAddress) -> ApiResult<TaskSnapshot> {
        let found = app.control.read(|s| self.read(s, address)).await;
        found.ok_or_else(|| missing("task", &address.id()))
    }

    /// The task in the path.
    pub async fn find(
        &self,
        app: &App,
        request: &ApiRequest,
    ) -> ApiResult<(TaskAddress, TaskSnapshot)> {
        let text = path_text(request, "id");
        let address = TaskAddress::parse(text).ok_or_else(|| missing("task", text))?;
        let snapshot = self.require(app, &address).await?;
        Ok((address, snapshot))
    }

    pub async fn view(
        &self,
        app: &App,
        address: &TaskAddress,
        snapshot: &TaskSnapshot,
        detail: TaskDetail,
    ) -> ApiResult<AgentTaskView> {
        let names = (address.id(), address.context.text());
        let mut view = app.agents().task_view(snapshot, names, detail).await?;
        view.behind = snapshot.behind.map(|key| {
            let context = address.context.clone();
            TaskAddress { context, key }.id()
        });
        // The explanation can quote a step's input or a crash.
        if let Some(blocked) = view.blocked.as_mut().filter(|_| self.is_outsider) {
            blocked.message = None;
        }
        for approval in view.approvals.iter_mut().filter(|_| !self.sees_details) {
            approval.details = None;
        }
        Ok(view)
    }
}
