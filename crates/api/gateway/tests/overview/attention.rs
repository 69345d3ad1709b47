//! Tests what the overview lists as needing attention.

use prism_api::Role;
use prism_gateway_kit::{Request, Server, server};
use serde_json::{Value, json};

use super::{get, post, viewer_of};

/// Creates a schedule and runs it once. The fake node fails every seventh task.
async fn run_schedule(server: &Server, token: &str, name: &str, tasks: u32) {
    let spec = json!({"job": name, "command": ["x"], "array": tasks, "retries": 0, "schedule": {"cron": "@yearly"}});
    let apply = Request::put(&format!("/api/v1/schedules/{name}"), spec.to_string());
    server.send(apply.token(token)).await.ok();
    let job = post(server, token, &format!("schedules/{name}/run"), json!({})).await;
    get(
        server,
        token,
        &format!("jobs/{}?wait=60s", job["id"].as_str().unwrap()),
    )
    .await;
}

fn names(overview: &Value) -> Vec<&str> {
    let items = overview["needs_attention"].as_array().unwrap();
    Vec::from_iter(items.iter().map(|item| item["name"].as_str().unwrap()))
}

#[tokio::test]
async fn a_schedule_is_listed_until_a_run_succeeds() {
    let server = server().await;
    let token = server.token(Role::Submitter).await;
    run_schedule(&server, &token, "report", 7).await;
    let overview = get(&server, &token, "overview").await;
    assert_eq!(names(&overview), ["report"]);
    assert_eq!(overview["needs_attention"][0]["state"], "FAILED");
    run_schedule(&server, &token, "report", 1).await;
    assert_eq!(names(&get(&server, &token, "overview").await), [""; 0]);
}

#[tokio::test]
async fn totals_count_the_unlisted_items_but_not_other_namespaces() {
    let server = server().await;
    let token = server.token(Role::Submitter).await;
    for name in ["a", "b", "c"] {
        run_schedule(&server, &token, name, 7).await;
    }
    let overview = get(&server, &token, "overview?attention_limit=2").await;
    assert_eq!(names(&overview).len(), 2);
    assert_eq!(
        overview["attention_totals"],
        json!([{"kind": "schedule", "total": 3}])
    );
    let other = viewer_of(&server, "other").await;
    assert_eq!(
        get(&server, &other, "overview").await["attention_totals"],
        json!([])
    );
}
