//! Approvals as `INPUT_REQUIRED`.

use prism_types::Reason;
use serde_json::{Value, json};

use crate::scripted_api::{ScriptedApi, hello, message, ok, refusal, type_card, view};

pub fn waiting() -> Value {
    let approval = json!({"id": "a1", "prompt": "Refund 7?", "details": {"amount": 7}});
    view("INPUT_REQUIRED", json!({"approvals": [approval]}))
}

fn answer(parts: Value) -> Value {
    message(parts, json!({"taskId": "t1"}))
}

#[tokio::test]
async fn the_status_has_the_question() {
    let task = ScriptedApi::new([ok(waiting())])
        .call("GetTask", json!({"id": "t1"}))
        .await;
    let status = &task["result"]["status"];
    assert_eq!(status["state"], "TASK_STATE_INPUT_REQUIRED");
    assert_eq!(status["message"]["parts"][0]["text"], "Refund 7?");
    assert_eq!(
        status["message"]["parts"][1]["data"]["details"],
        json!({"amount": 7})
    );
}

#[tokio::test]
async fn only_an_explicit_answer_approves() {
    for (parts, approve, comment) in [
        (json!([{"text": " Yes! "}]), true, Value::Null),
        (json!([{"text": "deny"}]), false, Value::Null),
        (
            json!([{"text": "yes, but only half"}]),
            false,
            json!("yes, but only half"),
        ),
        (
            json!([{"data": {"approve": true, "comment": "ok"}}]),
            true,
            json!("ok"),
        ),
        (
            json!([{"text": "yes"}, {"data": {"approve": false}}]),
            false,
            json!("yes"),
        ),
    ] {
        let api = ScriptedApi::new([waiting(), view("COMPLETED", json!({}))].map(ok));
        assert_eq!(
            api.call("SendMessage", answer(parts)).await["result"]["task"]["id"],
            "t1"
        );
        let sent = api.requests().remove(1).1;
        assert_eq!(
            (&sent["approve"], &sent["comment"]),
            (&json!(approve), &comment)
        );
    }
}

#[tokio::test]
async fn an_unclear_answer_leaves_the_approval_pending() {
    for (params, code) in [
        (answer(json!([{"data": {"approved": true}}])), -32602),
        (answer(json!([{"data": {"approve": "no"}}])), -32602),
        (answer(json!([{"raw": "aGk="}])), -32005),
        (
            message(
                json!([{"text": "yes"}]),
                json!({"taskId": "t1", "contextId": "other"}),
            ),
            -32602,
        ),
    ] {
        let api = ScriptedApi::new([ok(waiting())]);
        assert_eq!(api.call("SendMessage", params).await["error"]["code"], code);
    }
}

#[tokio::test]
async fn a_task_without_an_approval_takes_no_message() {
    let api = ScriptedApi::new([
        ok(view("COMPLETED", json!({}))),
        refusal(Reason::WrongState),
    ]);
    let response = api
        .call("SendMessage", answer(json!([{"text": "more"}])))
        .await;
    assert_eq!(response["error"]["code"], -32004);
}

#[tokio::test]
async fn a_send_behind_a_question_returns_and_names_that_task() {
    let behind = view("QUEUED", json!({"behind": "t0"}));
    let api = ScriptedApi::new([type_card(json!({})), view("QUEUED", json!({})), behind].map(ok));
    let status = api.call("SendMessage", hello()).await["result"]["task"]["status"].take();
    assert_eq!(status["state"], "TASK_STATE_SUBMITTED");
    let text = status["message"]["parts"][0]["text"].as_str().unwrap();
    assert!(text.contains("t0"), "{text}");
}
