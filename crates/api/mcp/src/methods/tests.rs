//! Tests the tools of agents against an API with fixed responses.

use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use prism_api::agent::{AgentTaskState, AgentTaskView};
use prism_api::{ApiRequest, CallerView, Described, Op};
use serde_json::{Value, json};

use super::*;
use crate::{ApiResponse, NativeApi};

#[derive(Default)]
struct FixedApi {
    types: Vec<AgentTypeView>,
    /// The name of a caller token.
    caller: Option<String>,
    /// The result of every call. Without one, the wait for it fails.
    result: Option<Value>,
    /// The states of a task, from the last read to the first. It is then cancelled.
    /// A queued task is behind one that needs input.
    task_states: Mutex<Vec<AgentTaskState>>,
    changes: Mutex<Vec<ApiRequest>>,
    reads: Mutex<Vec<ApiRequest>>,
}

impl FixedApi {
    fn respond(&self, request: &ApiRequest) -> Option<Value> {
        if request.op == Op::CallerGet {
            return Some(json!(CallerView {
                caller: self.caller.clone(),
                ..CallerView::sample()
            }));
        }
        match request.route().path.strip_prefix("/api/v1/")? {
            "agent-types" => Some(json!({"items": self.types})),
            "agent-types/{name}" => {
                let of = self.types.iter().find(|of| of.name == request.path[0])?;
                Some(json!(of))
            }
            "agents/{name}/calls" => Some(json!({"id": "c1", "state": "WAITING"})),
            "agents/{name}/calls/{id}" => {
                Some(json!({"id": "c1", "state": "COMPLETED", "result": self.result.as_ref()?}))
            }
            _ => {
                let state = self.task_states.lock().unwrap().pop();
                Some(json!(AgentTaskView {
                    state: state.unwrap_or(AgentTaskState::Cancelled),
                    behind: (state == Some(AgentTaskState::Queued)).then(|| "t0".to_owned()),
                    blocked: None,
                    ..AgentTaskView::sample()
                }))
            }
        }
    }
}

impl NativeApi for FixedApi {
    fn send(&self, request: ApiRequest) -> BoxFuture<'_, ToolResult<ApiResponse>> {
        let response = self.respond(&request);
        if request.route().is_mutating() {
            self.changes.lock().unwrap().push(request);
        } else {
            self.reads.lock().unwrap().push(request);
        }
        Box::pin(async move {
            let body = response.ok_or_else(|| ToolError::new("no leader"))?;
            let chunk: ToolResult<bytes::Bytes> = Ok(body.to_string().into());
            Ok(ApiResponse {
                offset: None,
                body: Box::pin(futures::stream::iter([chunk])),
            })
        })
    }
}

fn agent_type(name: &str, may_call: bool, count: usize) -> AgentTypeView {
    let methods = Vec::from_iter((0..count).map(|n| format!("m.{n}")));
    let schemas = (methods.iter()).map(|name| (name.clone(), MethodSchemas::default()));
    AgentTypeView {
        name: name.to_owned(),
        may_call: Some(may_call),
        schemas: Some(schemas.collect()),
        methods: Some(methods),
        ..AgentTypeView::sample()
    }
}

async fn use_tool(api: &Arc<FixedApi>, tool: &str, arguments: Value) -> Value {
    let request = ToolCall::new(api.clone(), arguments);
    let reply = match crate::tools::find(tool) {
        Some(fixed) => fixed.call(&request).await,
        None => call(&request, tool).await,
    };
    reply.map_or_else(ToolError::into_json, |it| it.structured_content.unwrap())
}

#[tokio::test]
async fn only_callable_types_that_fit_whole_get_tools() {
    let api = FixedApi {
        types: vec![
            agent_type("a", false, 1),
            agent_type("b", true, METHOD_TOOLS_MAX - 1),
            agent_type("c", true, 2),
            agent_type("d", true, 1),
            agent_type("e", true, 1),
        ],
        ..FixedApi::default()
    };
    let tools = list(&ToolCall::new(Arc::new(api), Value::Null)).await.tools;
    let mut types = Vec::from_iter(tools.iter().map(|tool| &tool.name[..8]));
    assert_eq!(types.len(), METHOD_TOOLS_MAX);
    types.dedup();
    assert_eq!(types, ["agent__b", "agent__d"]);
}

#[tokio::test]
async fn a_failed_wait_reports_the_queued_call() {
    let api = Arc::new(FixedApi {
        types: vec![agent_type("chat", true, 2)],
        ..FixedApi::default()
    });
    let tool = name::encode("chat", "m.1");
    let error = use_tool(&api, &tool, json!({"key": "ada", "input": 7})).await;
    assert_eq!(error["agent"], "chat/ada");
    assert_eq!(error["call_id"], "c1");
    let sent = api.changes.lock().unwrap();
    let body: Value = serde_json::from_slice(&sent[0].body).unwrap();
    assert_eq!((&body["method"], &body["body"]), (&json!("m.1"), &json!(7)));
    assert_eq!(sent.len(), 1);
}

#[tokio::test]
async fn a_large_result_is_read_in_parts_without_a_second_call() {
    let result = json!("€".repeat(30_000));
    let api = Arc::new(FixedApi {
        result: Some(result.clone()),
        ..FixedApi::default()
    });
    let mut reply = use_tool(&api, "agent_chat_ask", json!({"key": "ada"})).await;
    let mut text = String::new();
    for more in [true, true, false] {
        let part = reply["result_part"].take();
        assert_eq!(part["more"], more);
        text += part["text"].as_str().unwrap();
        let next = json!({"agent": "chat/ada", "call_id": "c1", "offset": part["next_offset"]});
        reply = use_tool(&api, "get_agent_call", next).await;
    }
    assert_eq!(text, result.to_string());
    assert_eq!(api.changes.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn a_key_cannot_select_a_sub_agent() {
    let api = Arc::new(FixedApi::default());
    let error = use_tool(&api, "agent_chat_ask", json!({"key": "ada/helper"})).await;
    assert!(error["message"].is_string());
    assert!(api.changes.lock().unwrap().is_empty());
}

#[tokio::test]
async fn a_caller_token_repeats_a_task_key_only_for_the_same_call() {
    let api = Arc::new(FixedApi {
        caller: Some("partner".to_owned()),
        ..FixedApi::default()
    });
    for (key, input) in [
        (Some("k"), 1),
        (Some("k"), 1),
        (Some("k"), 2),
        (None, 1),
        (None, 1),
    ] {
        let arguments = json!({"key": "ada", "input": input, "idempotency_key": key});
        let reply = use_tool(&api, "agent_chat_ask", arguments).await;
        assert_eq!(reply["state"], "FAILED");
    }
    let sent = api.changes.lock().unwrap();
    assert!((sent.iter()).all(|it| it.op == Op::AgentTaskCreate && it.key.is_none()));
    let key = |it: &ApiRequest| serde_json::from_slice::<Value>(&it.body).unwrap()["key"].take();
    let mut keys = Vec::from_iter(sent.iter().map(key));
    assert_eq!(keys[0], keys[1]);
    keys.dedup();
    assert_eq!(keys.len(), 4);
}

#[tokio::test]
async fn only_the_wait_that_starts_a_call_is_short() {
    let api = Arc::new(FixedApi::default());
    let is_short = || {
        let query = api.reads.lock().unwrap().pop().unwrap().query;
        let wait = query.into_iter().find(|(name, _)| *name == "wait");
        wait.is_none_or(|(_, it)| it.trim_end_matches("ms").parse::<u64>().unwrap() < 5000)
    };
    use_tool(&api, "agent_chat_ask", json!({"key": "ada"})).await;
    assert!(is_short());
    let same_call = json!({"agent": "chat/ada", "call_id": "c1"});
    use_tool(&api, "get_agent_call", same_call).await;
    assert!(!is_short());
}

#[tokio::test]
async fn a_caller_token_waits_through_an_approval() {
    use AgentTaskState::{Completed, InputRequired, Queued};
    for (wait_seconds, state) in [(45, "COMPLETED"), (0, "WAITING")] {
        let api = Arc::new(FixedApi {
            caller: Some("partner".to_owned()),
            task_states: Mutex::new(vec![Completed, InputRequired, Queued]),
            ..FixedApi::default()
        });
        let arguments = json!({"agent": "chat/ada", "call_id": "c1", "wait_seconds": wait_seconds});
        let reply = use_tool(&api, "get_agent_call", arguments).await;
        assert_eq!(reply["state"], state);
    }
}
