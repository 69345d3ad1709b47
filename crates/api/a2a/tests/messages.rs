//! From a message to a program's body, and from its result to artifacts.

use axum::body::Body;
use axum::http::Response;
use futures::{StreamExt, stream};
use prism_types::Reason;
use serde_json::{Value, json};

use crate::scripted_api::{ScriptedApi, hello, message, ok, refusal, type_card, view, with};

/// Returns the request that creates the task.
async fn created(settings: Value, params: Value) -> Value {
    let api = ScriptedApi::new([type_card(settings), view("COMPLETED", json!({}))].map(ok));
    let response = api.call("SendMessage", params).await;
    assert_eq!(response["result"]["task"]["id"], "t1", "{response}");
    api.requests().remove(1).1
}

async fn outcome(changes: Value) -> Value {
    let api = ScriptedApi::new([type_card(json!({})), view("COMPLETED", changes)].map(ok));
    api.call("SendMessage", hello()).await["result"].take()
}

#[tokio::test]
async fn parts_become_the_body() {
    let mixed = json!([{"text": "a"}, {"raw": "aGk=", "mediaType": "image/png"}]);
    for (parts, body) in [
        (json!([{"text": "{\"a\": 1}"}]), json!("{\"a\": 1}")),
        (json!([{"text": "a"}, {"text": "b"}]), json!("a\nb")),
        (
            json!([{"data": {"user_id": 2.0, "share": 0.5, "note": null}}]),
            json!({"user_id": 2, "share": 0.5, "note": null}),
        ),
        (mixed.clone(), mixed),
    ] {
        let request = created(json!({"files": ["image/*"]}), message(parts, json!({}))).await;
        assert_eq!(request["body"], body);
    }
}

#[tokio::test]
async fn a_raw_program_gets_the_whole_message() {
    let params = message(
        json!([{"text": "a"}]),
        json!({"metadata": {"skill": "add"}, "contextId": "c1"}),
    );
    let request = created(json!({"raw": true}), params.clone()).await;
    assert_eq!(request["body"], params["message"]);
    assert_eq!(
        (&request["method"], &request["context"]),
        (&json!("add"), &json!("c1"))
    );
}

#[tokio::test]
async fn a_file_of_an_unlisted_type_is_refused() {
    for files in [json!([]), json!(["image/*"])] {
        let api = ScriptedApi::new([ok(type_card(json!({"files": files})))]);
        let params = message(
            json!([{"url": "https://files.example/a", "mediaType": "text/csv"}]),
            json!({}),
        );
        assert_eq!(
            api.call("SendMessage", params).await["error"]["code"],
            -32005
        );
    }
}

#[tokio::test]
async fn only_the_same_id_and_content_make_a_duplicate() {
    let key = async |parts: Value, changes: Value| {
        created(json!({}), message(parts, changes)).await["key"].take()
    };
    let data = json!([{"data": {"a": 1, "b": 2}}]);
    let first = key(data.clone(), json!({})).await;
    assert_eq!(
        key(
            json!([{"data": {"b": 2, "a": 1}}]),
            json!({"contextId": ""})
        )
        .await,
        first
    );
    assert_ne!(key(json!([{"data": {"a": 1}}]), json!({})).await, first);
    assert_ne!(key(data, json!({"messageId": "m2"})).await, first);
}

#[tokio::test]
async fn a_result_becomes_an_artifact() {
    let object = json!({"message": "an ordinary field"});
    for (result, artifacts) in [
        (
            json!("hi"),
            json!([{"artifactId": "result", "parts": [{"text": "hi"}]}]),
        ),
        (
            object.clone(),
            json!([{"artifactId": "result", "parts": [{"data": object, "mediaType": "application/json"}]}]),
        ),
        (Value::Null, Value::Null),
    ] {
        assert_eq!(
            outcome(json!({"result": result})).await["task"]["artifacts"],
            artifacts
        );
    }
}

#[tokio::test]
async fn a_raw_program_returns_artifacts_or_a_message() {
    let raw = |result: Value| outcome(json!({"note": "raw:m1", "result": result}));
    let parts = json!([{"raw": "aGk=", "filename": "a.txt"}]);
    let task = raw(json!({"artifacts": [{"parts": parts}, {"parts": parts}]})).await;
    assert_eq!(
        task["task"]["artifacts"][1],
        json!({"artifactId": "result-2", "parts": parts})
    );
    let reply = raw(json!({"message": {"parts": parts}})).await;
    assert_eq!(
        (&reply["message"]["role"], &reply["message"]["parts"]),
        (&json!("ROLE_AGENT"), &parts)
    );
    let invalid = raw(json!({"artifacts": [{"parts": [{"txt": "a"}]}]})).await;
    assert_eq!(invalid["task"]["status"]["state"], "TASK_STATE_FAILED");
}

#[tokio::test]
async fn a_blocking_send_outlasts_a_change_of_leader() {
    let broken = stream::iter([std::io::Error::other("reset")]).map(Err::<String, _>);
    let api = ScriptedApi::new([
        ok(type_card(json!({}))),
        refusal(Reason::NotLeader),
        ok(view("QUEUED", json!({}))),
        Response::new(Body::from_stream(broken)),
        ok(view("WORKING", json!({}))),
        ok(view("COMPLETED", json!({"result": "hi"}))),
    ]);
    let response = api.call("SendMessage", hello()).await;
    assert_eq!(
        response["result"]["task"]["status"]["state"],
        "TASK_STATE_COMPLETED"
    );
    assert_eq!(api.requests()[1], api.requests()[2]);
}

#[tokio::test]
async fn a_slow_task_keeps_its_connection_alive() {
    let silent = Body::from_stream(stream::pending::<std::io::Result<String>>());
    let api = ScriptedApi::new([
        ok(type_card(json!({}))),
        ok(view("QUEUED", json!({}))),
        Response::new(silent),
    ]);
    let mut body = api
        .post("SendMessage", hello())
        .await
        .into_body()
        .into_data_stream();
    assert_eq!(body.next().await.unwrap().unwrap(), " ");
}

#[tokio::test]
async fn a_send_returns_early_on_request_or_if_the_agent_is_blocked() {
    let at_once = with(
        hello(),
        json!({"configuration": {"return_immediately": true}}),
    );
    let blocked = json!({"blocked": {"state": "PARKED", "reason": "crash_loop"}});
    for (params, changes, is_explained) in [(at_once, json!({}), false), (hello(), blocked, true)] {
        let api = ScriptedApi::new([type_card(json!({})), view("QUEUED", changes)].map(ok));
        let status = api.call("SendMessage", params).await["result"]["task"]["status"].take();
        assert_eq!(status["state"], "TASK_STATE_SUBMITTED");
        assert_eq!(status.to_string().contains("crash_loop"), is_explained);
    }
}
