//! Calls the agents of one namespace, through the routes that the token may use.

use std::time::Duration;

use prism_api::agent::{
    AgentTaskBody, AgentTaskState, AgentTypeView, CallBody, CallState, CallView, Json,
};
use prism_api::{ApiRequest, LIMIT_MAX, routes};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::call::ToolCall;
use crate::error::{ToolError, ToolResult};

const APPROVAL_POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct AgentClient<'a> {
    pub call: &'a ToolCall,
    /// The token's namespace, unless the call selects one. Without it, lists would span several.
    namespace: Option<String>,
    /// A caller token reaches only its own agents, and only through tasks.
    pub uses_tasks: bool,
}

impl<'a> AgentClient<'a> {
    pub(crate) async fn new(call: &'a ToolCall) -> ToolResult<Self> {
        let token = routes::CallerGet.call(call).await?;
        let implied = prism_types::implied_namespace(token.namespaces.iter().flatten());
        Ok(Self {
            call,
            namespace: call.namespace().is_none().then(|| implied.to_owned()),
            uses_tasks: token.caller.is_some(),
        })
    }

    fn scoped<B, R>(&self, request: ApiRequest<B, R>) -> ApiRequest<B, R> {
        request.maybe("namespace", self.namespace.as_deref())
    }

    fn waiting<B, R>(&self, request: ApiRequest<B, R>, wait: Option<String>) -> ApiRequest<B, R> {
        self.scoped(request)
            .maybe("wait", wait)
            .flag("until_blocked", true)
    }

    pub(crate) async fn callable_types(&self) -> ToolResult<Vec<AgentTypeView>> {
        // The largest page holds all the types that a namespace can have.
        let request = self.scoped(routes::AgentTypeList.query("limit", LIMIT_MAX));
        let mut types = request.call(self.call).await?.items;
        types.retain(|of| of.may_call == Some(true));
        Ok(types)
    }

    pub(crate) async fn agent_type(&self, name: &str) -> ToolResult<AgentTypeView> {
        let request = self.scoped(routes::AgentTypeGet.at(name));
        request.call(self.call).await
    }

    /// Queues a call with the argument `input`, and returns its ID.
    pub(crate) async fn queue(&self, of: &str, key: &str, method: &str) -> ToolResult<String> {
        let input = Json::of(&self.call.arguments["input"]);
        if self.uses_tasks {
            let body = AgentTaskBody {
                key: self.task_key(method, &input)?,
                context: Some(key.to_owned()),
                method: Some(method.to_owned()),
                body: Some(input),
                ..AgentTaskBody::default()
            };
            let request = self.scoped(routes::AgentTaskCreate.at(of));
            return Ok(request.exact_json(&body).call(self.call).await?.id);
        }
        let body = CallBody {
            method: method.to_owned(),
            body: Some(input),
            timeout: None,
        };
        let request = self.scoped(routes::AgentCallCreate.at(format!("{of}/{key}")));
        Ok(request.exact_json(&body).call(self.call).await?.id)
    }

    /// A repeated key returns the first task whatever its content, so the key includes the content.
    fn task_key(&self, method: &str, input: &Json) -> ToolResult<String> {
        let bytes: Vec<u8> = match self.call.optional("idempotency_key") {
            Some(key) => {
                let request = json!([key, method, input.canonical()]).to_string();
                Sha256::digest(request.as_bytes()).to_vec()
            }
            None => {
                let mut random = vec![0; 16];
                getrandom::fill(&mut random).map_err(ToolError::new)?;
                random
            }
        };
        Ok(hex::encode(bytes))
    }

    /// Returns a call of the agent `TYPE/KEY`, once it has finished or the tool's wait has passed.
    pub(crate) async fn wait(
        &self,
        agent: &str,
        id: &str,
        default_seconds: u64,
    ) -> ToolResult<CallView> {
        let remaining = || self.call.remaining_wait_or(default_seconds);
        if !self.uses_tasks {
            let request = self.waiting(routes::AgentCallGet.at(agent).at(id), remaining());
            return request.call(self.call).await;
        }
        let of = agent.split_once('/').map_or(agent, |(of, _)| of);
        let task = loop {
            let request = self.waiting(routes::AgentTaskGet.at(of).at(id), remaining());
            let task = request.call(self.call).await?;
            // The route returns at an approval, which the model cannot answer.
            let awaits_person =
                task.state == AgentTaskState::InputRequired || task.behind.is_some();
            if !awaits_person || task.blocked.is_some() || remaining().is_none() {
                break task;
            }
            tokio::time::sleep(APPROVAL_POLL_INTERVAL).await;
        };
        Ok(CallView {
            id: task.id,
            state: match task.state {
                AgentTaskState::Completed => CallState::Completed,
                state if state.is_finished() => CallState::Failed,
                _ => CallState::Waiting,
            },
            result: task.result,
            error: task.error,
            blocked: task.blocked,
        })
    }
}
