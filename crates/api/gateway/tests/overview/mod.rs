//! Tests the overview, the change feed and the node lists.

mod attention;
mod changes;
mod event_names;
mod nodes;

use prism_api::{OVERVIEW_WINDOWS, Role, WorkType, overview_event_kinds};
use prism_gateway_kit::{Request, Server, server};
use prism_types::{Noun, Scope};
use serde_json::{Value, json};

async fn get(server: &Server, token: &str, path: &str) -> Value {
    server
        .send(Request::get(&format!("/api/v1/{path}")).token(token))
        .await
        .ok()
        .json()
}

async fn post(server: &Server, token: &str, path: &str, body: Value) -> Value {
    server
        .send(Request::post(&format!("/api/v1/{path}"), body.to_string()).token(token))
        .await
        .ok()
        .json()
}

async fn viewer_of(server: &Server, namespace: &str) -> String {
    server.namespace(namespace).await;
    let scope = Scope {
        namespaces: Some([namespace.parse().unwrap()].into()),
        ..Scope::default()
    };
    server.scoped_token(Role::Viewer, scope).await.1
}

/// Runs a job of which 12 tasks complete and 2 fail.
async fn run_job(server: &Server, token: &str) {
    post(
        server,
        token,
        "jobs",
        json!({"job": "count", "command": ["x"], "array": 14, "retries": 0}),
    )
    .await;
    let job = get(server, token, "jobs/count?wait=60s").await;
    assert_eq!(job["status"], "PARTIALLY_COMPLETED");
}

#[tokio::test]
async fn every_window_counts_each_finished_task_once() {
    let server = server().await;
    let token = server.token(Role::Submitter).await;
    run_job(&server, &token).await;
    for window in OVERVIEW_WINDOWS {
        let overview = get(&server, &token, &format!("overview?window={window}")).await;
        assert_eq!(overview["throughput"]["completed"], 12);
        assert_eq!(overview["throughput"]["failed"], 2);
        assert!(overview["throughput"]["queue_time"]["p50_ms"].is_u64());
        assert_eq!(overview["failing"]["newest"][0]["name"], "count");
        assert_eq!(overview["resources"]["cpu"]["capacity"], 8.0);
    }
}

#[tokio::test]
async fn throughput_still_counts_a_removed_job() {
    let server = server().await;
    let token = server.token(Role::Admin).await;
    run_job(&server, &token).await;
    server
        .send(Request::new("DELETE", "/api/v1/jobs/count").token(&token))
        .await
        .ok();
    let overview = get(&server, &token, "overview").await;
    assert_eq!(overview["throughput"]["completed"], 12);
    assert_eq!(overview["failing"]["total"], 0);
}

#[tokio::test]
async fn the_overview_omits_work_outside_the_tokens_scope() {
    let server = server().await;
    run_job(&server, &server.token(Role::Submitter).await).await;
    let overview = get(&server, &viewer_of(&server, "other").await, "overview").await;
    assert_eq!(overview["throughput"]["completed"], 0);
    assert_eq!(overview["failing"]["total"], 0);
    let scope = Scope {
        nouns: Some([Noun::Cluster].into()),
        ..Scope::default()
    };
    let (_, token) = server.scoped_token(Role::Viewer, scope).await;
    assert_eq!(
        get(&server, &token, "overview").await["failing"]["newest"],
        json!([])
    );
}

#[tokio::test]
async fn an_unknown_namespace_has_no_overview() {
    let server = server().await;
    let token = server.token(Role::Viewer).await;
    server
        .send(Request::get("/api/v1/overview?namespace=missing").token(&token))
        .await
        .error(404);
}

#[tokio::test]
async fn the_overviews_event_filter_omits_token_events() {
    let server = server().await;
    let token = server.token(Role::Admin).await;
    let events = get(
        &server,
        &token,
        &format!("events?order=desc&kind={}", overview_event_kinds()),
    )
    .await;
    assert!(
        events["items"][0]["kind"]
            .as_str()
            .unwrap()
            .starts_with("node."),
        "{events}"
    );
}

#[tokio::test]
async fn every_kind_of_work_is_counted_within_the_tokens_scope() {
    let server = server().await;
    let token = server.token(Role::Admin).await;
    run_job(&server, &token).await;
    post(&server, &token, "builds", crate::builds::body()).await;
    let own = get(&server, &token, "overview").await;
    let other = get(&server, &viewer_of(&server, "other").await, "overview").await;
    for (index, kind) in WorkType::ALL.iter().enumerate() {
        let exists = matches!(kind, WorkType::Job | WorkType::Build);
        assert_eq!(own["work"][index]["kind"], kind.as_str());
        assert_eq!(own["work"][index]["total"], u64::from(exists), "{kind}");
        assert_eq!(other["work"][index]["total"], 0, "{kind}");
    }
}
