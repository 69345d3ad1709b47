//! Streams of a task's updates.

use axum::body::Body;
use axum::http::Response;
use futures::stream;
use prism_types::Reason;
use serde_json::{Value, json};

use crate::approvals::waiting;
use crate::scripted_api::{ScriptedApi, hello, ok, refusal, type_card, view};

type FeedEntry = (&'static str, Value);

/// A feed whose chunks end in the middle of lines and characters.
fn feed(events: &[FeedEntry]) -> Response<Body> {
    let encode = |(name, data): &FeedEntry| format!("event: {name}\ndata: {data}\n\n: alive\n\n");
    let text = String::from_iter(events.iter().map(encode));
    let chunks = text
        .as_bytes()
        .chunks(7)
        .map(|it| std::io::Result::Ok(it.to_vec()));
    Response::new(Body::from_stream(stream::iter(Vec::from_iter(chunks))))
}

fn text(step: &str, offset: usize, text: &str) -> FeedEntry {
    (
        "text",
        json!({"id": step, "attempt": 1, "offset": offset, "text": text}),
    )
}

fn working() -> FeedEntry {
    ("task", view("WORKING", json!({})))
}

fn completed(result: &str) -> FeedEntry {
    ("task", view("COMPLETED", json!({"result": result})))
}

/// Abbreviates an event: `=` replaces the text, `+` appends to it and `$` marks the last chunk.
fn summary(response: &Value) -> String {
    let text = |value: &Value| {
        value
            .as_str()
            .unwrap_or_default()
            .replace("TASK_STATE_", "")
    };
    let result = &response["result"];
    if let Some(task) = result.get("task") {
        format!("task {}", text(&task["status"]["state"]))
    } else if let Some(update) = result.get("statusUpdate") {
        text(&update["status"]["state"])
    } else if let Some(update) = result.get("artifactUpdate") {
        let start = if update["append"] == true { "+" } else { "=" };
        let end = if update["lastChunk"] == true { "$" } else { "" };
        format!(
            "{start}{}{end}",
            text(&update["artifact"]["parts"][0]["text"])
        )
    } else {
        format!("error {}", response["error"]["code"])
    }
}

async fn subscribed<const N: usize>(feeds: [Response<Body>; N]) -> Vec<String> {
    let api = ScriptedApi::new([ok(working().1)].into_iter().chain(feeds));
    let events = api.stream("SubscribeToTask", json!({"id": "t1"})).await;
    events.iter().map(summary).collect()
}

#[tokio::test]
async fn the_last_chunk_has_the_whole_result() {
    let events = [
        working(),
        text("a", 0, "né,"),
        text("a", 4, " the"),
        completed("né, the end"),
    ];
    assert_eq!(
        subscribed([feed(&events)]).await,
        [
            "task WORKING",
            "=né,",
            "+ the",
            "=né, the end$",
            "COMPLETED"
        ]
    );
}

#[tokio::test]
async fn a_later_step_and_another_result_replace_the_text() {
    let events = [
        text("a", 0, "thinking"),
        text("b", 0, "tea"),
        text("a", 8, "!"),
        completed("cake"),
    ];
    assert_eq!(
        subscribed([feed(&events)]).await,
        ["task WORKING", "=thinking", "=tea", "=cake$", "COMPLETED"]
    );
}

#[tokio::test]
async fn the_text_of_a_crashed_step_or_failed_task_is_withdrawn() {
    let events = [
        text("a", 0, "one"),
        ("reset", json!({"id": "a"})),
        (
            "text",
            json!({"id": "a", "attempt": 2, "offset": 0, "text": "uno"}),
        ),
        ("task", view("FAILED", json!({}))),
    ];
    assert_eq!(
        subscribed([feed(&events)]).await,
        ["task WORKING", "=one", "=", "=uno", "=$", "FAILED"]
    );
}

#[tokio::test]
async fn a_change_of_leader_repeats_nothing() {
    let before = feed(&[working(), text("a", 0, "first"), text("b", 0, "one")]);
    let after = feed(&[
        working(),
        text("a", 0, "first"),
        text("b", 0, "one two"),
        completed("one two"),
    ]);
    let events = subscribed([before, refusal(Reason::NotLeader), ok(working().1), after]).await;
    assert_eq!(
        events,
        [
            "task WORKING",
            "=first",
            "=one",
            "+ two",
            "=one two$",
            "COMPLETED"
        ]
    );
}

#[tokio::test]
async fn a_revoked_token_ends_the_stream_with_an_error() {
    let events = subscribed([feed(&[working()]), refusal(Reason::Unauthenticated)]).await;
    assert_eq!(events, ["task WORKING", "error -32600"]);
}

#[tokio::test]
async fn an_approval_ends_the_stream_of_a_sender_but_not_of_a_subscriber() {
    let events = [working(), ("task", waiting()), working(), completed("done")];
    let all = subscribed([feed(&events)]).await;
    assert_eq!(
        all,
        [
            "task WORKING",
            "INPUT_REQUIRED",
            "WORKING",
            "=done$",
            "COMPLETED"
        ]
    );

    let api = ScriptedApi::new([
        ok(type_card(json!({}))),
        ok(view("QUEUED", json!({}))),
        feed(&events),
    ]);
    let sent = api.stream("SendStreamingMessage", hello()).await;
    assert_eq!(
        Vec::from_iter(sent.iter().map(summary)),
        ["task SUBMITTED", "WORKING", "INPUT_REQUIRED"]
    );
}

#[tokio::test]
async fn a_long_result_is_split_into_events() {
    let result = "€".repeat(200_000);
    let events = subscribed([feed(&[completed(&result)])]).await;
    assert_eq!(events.len(), 4);
    assert_eq!(
        events[1..3].concat().replacen('+', "", 1),
        format!("={result}$")
    );
}

#[tokio::test]
async fn a_finished_task_has_no_subscription() {
    let api = ScriptedApi::new([ok(completed("done").1)]);
    let response = api.call("SubscribeToTask", json!({"id": "t1"})).await;
    assert_eq!(response["error"]["code"], -32004);
}

#[tokio::test]
async fn a_senders_stream_ends_behind_a_question() {
    let behind = ("task", view("QUEUED", json!({"behind": "t0"})));
    let api = ScriptedApi::new([
        ok(type_card(json!({}))),
        ok(view("QUEUED", json!({}))),
        feed(&[behind]),
    ]);
    let events = api.stream("SendStreamingMessage", hello()).await;
    let summaries = Vec::from_iter(events.iter().map(summary));
    assert_eq!(summaries, ["task SUBMITTED", "SUBMITTED"]);
}
