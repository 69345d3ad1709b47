//! Requests that are refused before they reach a task, and the errors of the API.

use axum::http::Request;
use prism_types::Reason;
use serde_json::json;

use crate::scripted_api::{
    ScriptedApi, TOKEN, hello, json_of, message, ok, refusal, rpc_body, rpc_head, view, with,
};

#[tokio::test]
async fn a_request_needs_a_token() {
    let response = ScriptedApi::default()
        .serve(Request::post("/a2a/team/desk/"), "")
        .await;
    assert_eq!(response.status(), 401);
    assert_eq!(response.headers()["www-authenticate"], "Bearer");
}

#[tokio::test]
async fn only_version_1_0_is_served() {
    let body = || rpc_body("GetTask", json!({"id": "t1"}));
    for version in ["", "0.3", "1", "1.1", "1.00", "2.0"] {
        let response = json_of(
            ScriptedApi::default()
                .serve(rpc_head(version), body())
                .await,
        )
        .await;
        assert_eq!(
            (&response["id"], &response["error"]["code"]),
            (&json!(7), &json!(-32009)),
            "{version}"
        );
    }
    let in_query = Request::post("/a2a/team/desk?A2A-Version=1.0")
        .header("authorization", TOKEN)
        .header("content-type", "application/json; charset=utf-8");
    for head in [rpc_head("1.0.1"), in_query] {
        let api = ScriptedApi::new([ok(view("QUEUED", json!({})))]);
        assert_eq!(
            json_of(api.serve(head, body()).await).await["result"]["id"],
            "t1"
        );
    }
}

#[tokio::test]
async fn a_malformed_envelope_gets_its_json_rpc_code() {
    for (body, code) in [
        ("{", -32700),
        ("[]", -32600),
        (
            r#"{"jsonrpc": "1.0", "id": 1, "method": "GetTask"}"#,
            -32600,
        ),
        (r#"{"jsonrpc": "2.0", "id": 1}"#, -32600),
    ] {
        let response = ScriptedApi::default().serve(rpc_head("1.0"), body).await;
        assert_eq!(json_of(response).await["error"]["code"], code, "{body}");
    }
}

#[tokio::test]
async fn invalid_calls_reach_no_task() {
    let text = json!([{"text": "hello"}]);
    let push =
        json!({"configuration": {"taskPushNotificationConfig": {"url": "https://hook.example"}}});
    for (method, params, code) in [
        ("message/send", hello(), -32601),
        ("SendMessage", json!({}), -32602),
        ("SendMessage", message(json!([]), json!({})), -32602),
        (
            "SendMessage",
            message(json!([{"text": "a", "data": 1}]), json!({})),
            -32602,
        ),
        (
            "SendMessage",
            message(text.clone(), json!({"role": "ROLE_AGENT"})),
            -32602,
        ),
        (
            "SendMessage",
            message(text, json!({"messageId": "m".repeat(257)})),
            -32602,
        ),
        ("SendMessage", with(hello(), push), -32003),
        ("GetTask", json!({"id": "t1", "historyLength": -1}), -32602),
        ("ListTasks", json!({"pageSize": 101}), -32602),
        ("CreateTaskPushNotificationConfig", json!({}), -32003),
        ("GetExtendedAgentCard", json!({}), -32004),
    ] {
        let response = ScriptedApi::default().call(method, params.clone()).await;
        assert_eq!(response["error"]["code"], code, "{method} {params}");
    }
}

#[tokio::test]
async fn a_request_above_the_limit_is_refused() {
    let response = ScriptedApi::default()
        .serve(rpc_head("1.0"), vec![b' '; (4 << 20) + 1])
        .await;
    assert_eq!(response.status(), 413);
}

#[tokio::test]
async fn errors_of_the_api_keep_their_meaning() {
    for (method, reason, status, code) in [
        ("GetTask", Reason::NotFound, 200, -32001),
        ("SubscribeToTask", Reason::NotFound, 200, -32001),
        ("CancelTask", Reason::NotFound, 200, -32001),
        ("CancelTask", Reason::WrongState, 200, -32002),
        ("CancelTask", Reason::Forbidden, 403, -32600),
        ("GetTask", Reason::Overloaded, 429, -32603),
    ] {
        let response = ScriptedApi::new([refusal(reason)])
            .post(method, json!({"id": "t1"}))
            .await;
        assert_eq!(response.status(), status, "{method} {reason:?}");
        assert_eq!(
            json_of(response).await["error"]["code"],
            code,
            "{method} {reason:?}"
        );
    }
}
