//! Checks that the cost of a first page does not grow with the number of cold records.

use std::ops::Range;

use prism_gateway_kit::server;

use super::*;

async fn add_cold_records(client: &TokenClient<'_>, numbers: Range<u32>) {
    for n in numbers {
        client.submit(&format!("j{n}"), json!({})).await;
        client.create_paused(&format!("a{n}"), json!({})).await;
    }
    wait_for_jobs(client.server).await;
    cool_all(client.server).await;
}

/// The cold keys that each request reads. Of three attempts the lowest counts, because the leader's
/// background work shares the counter.
async fn reads(client: &TokenClient<'_>, paths: &[String]) -> Vec<u64> {
    let control = &client.server.control;
    let mut costs = Vec::new();
    for path in paths {
        let mut lowest = u64::MAX;
        for _ in 0..3 {
            control.release_cold().await;
            let before = control.read(State::cold_reads).await;
            client.send(Request::get(path)).await.ok();
            lowest = lowest.min(control.read(State::cold_reads).await - before);
        }
        costs.push(lowest);
    }
    costs
}

#[tokio::test]
async fn lists_the_overview_and_metrics_read_no_more_keys_in_a_larger_cluster() {
    let server = server().await;
    let admin = TokenClient::new(&server, Role::Admin).await;
    let rare = TokenClient::new(&server, Role::Submitter).await;
    let spec = json!({"array": 7, "group": "g", "labels": {"app": "rare"}});
    rare.submit("rare", spec).await;
    rare.create_paused("rare", json!({"app": "rare"})).await;
    let queries = [
        "jobs?limit=3&counts=true",
        "jobs?limit=3&order=asc",
        "jobs?failures=true&counts=true&sort=finished",
        "jobs?state=RUNNING",
        "jobs?name=rare&counts=true",
        "jobs?group=g",
        "jobs?label=app%3Drare&sort=name",
        &format!("jobs?owner={}&counts=true", rare.token_id),
        "sweeps?counts=true",
        "agents?limit=3",
        "agents?state=FAILED",
        "agents?type=chat",
        "agents?label=app%3Drare",
        &format!("agents?owner={}", rare.token_id),
        "agent-types",
        "approvals",
        "orphans",
        "namespaces",
        "overview",
        "cluster",
    ];
    let mut paths = Vec::from_iter(queries.map(|query| format!("/api/v1/{query}")));
    paths.push("/metrics".to_owned());
    add_cold_records(&admin, 0..50).await;
    let small = reads(&admin, &paths).await;
    add_cold_records(&admin, 50..150).await;
    for ((path, small), large) in paths.iter().zip(small).zip(reads(&admin, &paths).await) {
        assert!(
            large <= small + 10,
            "{path} read {small} keys, then {large}"
        );
    }
}

#[tokio::test]
async fn a_cold_task_is_found_without_reading_the_agents_of_other_callers() {
    const TASKS: &str = "/api/v1/agent-types/chat/tasks";
    let server = server().await;
    let admin = TokenClient::new(&server, Role::Admin).await;
    let other = TokenClient::new(&server, Role::Submitter).await;
    let spec = json!({"agent": "chat", "command": ["x"], "type": {"a2a": true}});
    let deploy = Request::put("/api/v1/agent-types/chat", spec.to_string());
    admin.send(deploy).await.ok();
    let start = async |client: &TokenClient<'_>, key: u32| {
        let send = Request::post(TASKS, json!({"key": key.to_string()}).to_string());
        let task = client.send(send).await.ok().json();
        let agent = task["agent"].as_str().unwrap().replace('/', "%2F");
        admin
            .post(&format!("agents/{agent}/pause"), json!({}))
            .await;
        task["id"].as_str().unwrap().to_owned()
    };
    let paths = [
        TASKS.to_owned(),
        format!("{TASKS}/{}", start(&admin, 0).await),
    ];
    cool_all(&server).await;
    let small = reads(&admin, &paths).await;
    for key in 0..40 {
        start(&other, key).await;
    }
    cool_all(&server).await;
    let large = reads(&admin, &paths).await;
    assert!(
        small
            .iter()
            .zip(&large)
            .all(|(small, large)| *large <= small + 10),
        "{small:?} {large:?}"
    );
    let page = admin.get("agent-types/chat/tasks").await.ok().json();
    assert_eq!(
        (&page["total"], &page["items"][0]["state"]),
        (&json!(1), &json!("QUEUED"))
    );
}

#[tokio::test]
async fn a_search_stops_at_its_scan_limit_and_continues_from_there() {
    let server = server().await;
    let admin = TokenClient::new(&server, Role::Admin).await;
    add_cold_records(&admin, 0..12).await;
    let first = admin.get("agents?search=A0&scan_limit=5").await.ok().json();
    assert!(
        first["items"] == json!([]) && first["next"].is_string(),
        "{first}"
    );
    assert_eq!(
        admin.names("agents?search=A1&scan_limit=5", 10).await,
        ["a11", "a10", "a1"]
    );

    let first = admin.get("jobs?search=J1&scan_limit=2").await.ok().json();
    assert!(
        first["items"][2].is_null() && first["next"].is_string(),
        "{first}"
    );
    assert_eq!(
        admin.names("jobs?search=J1&scan_limit=2", 10).await,
        ["j11", "j10", "j1"]
    );
}
