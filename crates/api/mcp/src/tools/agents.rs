//! Tools that find agent types, call their methods and follow the calls.

use prism_api::agent::{CallState, CallView, Json};
use prism_api::routes;
use rmcp::model::CallToolResult;
use serde_json::{Value, json};

use super::{CURSOR, Effect, LIMIT, Reply, ToolSpec, reply};
use crate::agent_client::AgentClient;
use crate::call::{KEY, NAMESPACE, ToolCall, WAIT, WAIT_SECONDS_DEFAULT};
use crate::error::{ToolError, ToolResult};
use crate::excerpt::{EXCERPT_MAX, Excerpt};
use crate::parameter::ValueType::{Any, Count, Name};
use crate::parameter::{Parameter, optional, required};

const TYPE: Parameter = required("type", Name, "Name of the agent type");
pub(crate) const AGENT_KEY: Parameter = required(
    "key",
    Name,
    "Selects the agent, such as a user or ticket ID. A new key creates an agent, and calls with the same key share its state",
);
pub(crate) const INPUT: Parameter = optional("input", Any, "The method's input");

/// Some clients abandon a tool call after 5 s. A model that gets no `call_id` repeats the method.
const FIRST_WAIT_SECONDS: u64 = 3;
pub(crate) const FIRST_WAIT: Parameter = optional(
    "wait_seconds",
    Count,
    "Longest wait before the current state is returned; the call continues. Default 3, at most 45",
);

const STILL_OPEN: &str = "The call continues. Do not repeat it: pass `agent` and `call_id` to get_agent_call. \
It may be waiting for a person's approval.";

pub(crate) const TOOLS: &[ToolSpec] = &[
    ToolSpec {
        name: "list_agent_types",
        description: "List the deployed agent types with their methods. `may_call` shows whether you may call them.",
        effect: Effect::ReadOnly,
        parameters: &[NAMESPACE, LIMIT, CURSOR],
        run: |call| Box::pin(list_types(call)),
    },
    ToolSpec {
        name: "get_agent_type",
        description: "Get the JSON Schemas of an agent type's methods.",
        effect: Effect::ReadOnly,
        parameters: &[
            TYPE,
            optional("method", Name, "Only this method"),
            NAMESPACE,
        ],
        run: |call| Box::pin(get_type(call)),
    },
    ToolSpec {
        name: "call_agent",
        description: "Call a method of the agent TYPE/KEY and wait for its result. Use this for a method without a tool of its own.",
        effect: Effect::Destructive,
        parameters: &[
            TYPE,
            AGENT_KEY,
            required("method", Name, "Method name"),
            INPUT,
            NAMESPACE,
            FIRST_WAIT,
            KEY,
        ],
        run: |call| Box::pin(call_any(call)),
    },
    ToolSpec {
        name: "get_agent_call",
        description: "Wait for an earlier call of an agent's method, or read more of its result. The method does not run again.",
        effect: Effect::ReadOnly,
        parameters: &[
            required("agent", Name, "`agent` from the call's response"),
            required("call_id", Name, "`call_id` from the call's response"),
            optional("offset", Count, "`next_offset` from `result_part`"),
            NAMESPACE,
            WAIT,
        ],
        run: |call| Box::pin(resume(call)),
    },
];

async fn list_types(call: &ToolCall) -> Reply {
    reply::page(call, routes::AgentTypeList.untyped()).await
}

async fn get_type(call: &ToolCall) -> Reply {
    let client = AgentClient::new(call).await?;
    let mut of = client.agent_type(call.text("type")).await?;
    if let (Some(all), Some(method)) = (&mut of.schemas, call.optional("method")) {
        all.retain(|name, _| name == method);
    }
    Ok(reply::view(json!({
        "name": of.name,
        "namespace": of.namespace,
        "description": of.description,
        "may_call": of.may_call,
        "methods": of.methods,
        "schemas": of.schemas,
    })))
}

async fn call_any(call: &ToolCall) -> Reply {
    let client = AgentClient::new(call).await?;
    start(&client, call.text("type"), call.text("method")).await
}

/// Queues a call, and only then waits, so that an error during the wait can report the call's ID.
pub(crate) async fn start(client: &AgentClient<'_>, of: &str, method: &str) -> Reply {
    let key = client.call.text("key");
    if of.contains('/') || key.contains('/') {
        return Err(ToolError::new(
            "a type or key cannot contain `/`; give the key without its type",
        ));
    }
    let id = client.queue(of, key, method).await?;
    let agent = format!("{of}/{key}");
    let reply = follow(client, &agent, &id, FIRST_WAIT_SECONDS).await;
    reply.map_err(|error| {
        let error = error.with("agent", &agent).with("call_id", &id);
        error.with("outcome", "applied")
    })
}

async fn resume(call: &ToolCall) -> Reply {
    let client = AgentClient::new(call).await?;
    let (agent, id) = (call.text("agent"), call.text("call_id"));
    follow(&client, agent, id, WAIT_SECONDS_DEFAULT).await
}

async fn follow(client: &AgentClient<'_>, agent: &str, id: &str, default_seconds: u64) -> Reply {
    let view: CallView = client.wait(agent, id, default_seconds).await?;
    let mut fields = json!({"agent": agent, "call_id": id, "state": view.state});
    if let Some(result) = &view.result {
        let (name, value) = result_field(result, client.call.count("offset"))?;
        fields[name] = value;
    }
    if let Some(error) = &view.error {
        fields["error"] = json!(error);
    }
    if let Some(blocked) = &view.blocked {
        fields["blocked"] = json!(blocked);
    }
    if view.state == CallState::Waiting {
        fields["next"] = STILL_OPEN.into();
    }
    Ok(match view.state {
        CallState::Failed => CallToolResult::structured_error(fields),
        CallState::Waiting | CallState::Completed => CallToolResult::structured(fields),
    })
}

/// Returns a small result as JSON, and a large one as a part of its text.
fn result_field(result: &Json, offset: Option<u64>) -> ToolResult<(&'static str, Value)> {
    let text = result.as_str();
    if offset.is_none()
        && text.len() <= EXCERPT_MAX
        && let Ok(value) = serde_json::from_str(text)
    {
        return Ok(("result", value));
    }
    let offset = offset.unwrap_or(0);
    let rest = usize::try_from(offset).ok().and_then(|at| text.get(at..));
    let rest = rest.ok_or_else(|| {
        ToolError::new(format!(
            "no character of the result starts at offset {offset}; use `next_offset`"
        ))
    })?;
    let part = &rest[..rest.floor_char_boundary(EXCERPT_MAX)];
    let excerpt = Excerpt {
        offset,
        bytes: part.into(),
        more: part.len() < rest.len(),
    };
    Ok(("result_part", excerpt.output(false)))
}
