//! Compares responses before and after everything has cooled.

use prism_gateway_kit::server;

use super::*;

/// Creates jobs and agents that differ in every filter. Returns the owner of `b` and `second`.
async fn fill<'a>(admin: &TokenClient<'a>) -> TokenClient<'a> {
    let other = TokenClient::new(admin.server, Role::Submitter).await;
    admin.server.namespace("team").await;
    let labels = json!({"app": "web", "fast": "true"});
    admin.submit("ca", json!({"labels": labels})).await;
    other.submit("b", json!({"array": 14, "group": "g"})).await;
    admin.submit("a", json!({"array": 7, "group": "g"})).await;
    let elsewhere = json!({"namespace": "team", "labels": {"app": "web"}});
    admin.submit("ca", elsewhere).await;
    admin.create_paused("first", labels).await;
    other.create_paused("second", json!({})).await;
    admin.create("parent", json!({})).await;
    admin.post("agents/parent/start", json!({})).await;
    let spawn = json!({"name": "s", "spawn": {"name": "child"}});
    admin.post("agents/parent/step?fence=1", spawn).await;
    let failure = json!({"message": "stopped"});
    admin.post("agents/parent/fail?fence=1", failure).await;
    wait_for_jobs(admin.server).await;
    other
}

/// Requires the same status and body for each path before and after cooling.
async fn assert_unchanged(
    client: &TokenClient<'_>,
    paths: &[impl AsRef<str>],
    body: fn(&str) -> String,
) {
    let read_all = async || {
        let mut responses = Vec::new();
        for path in paths {
            let response = client.send(Request::get(path.as_ref())).await;
            responses.push((response.status, body(&response.text())));
        }
        responses
    };
    let before = read_all().await;
    cool_all(client.server).await;
    for ((before, after), path) in before.iter().zip(&read_all().await).zip(paths) {
        assert_eq!(before, after, "{}", path.as_ref());
    }
}

#[tokio::test]
async fn lists_select_the_same_records_resident_and_cold() {
    let server = server().await;
    let admin = TokenClient::new(&server, Role::Admin).await;
    let owner = fill(&admin).await.token_id;
    let cases = [
        ("jobs?order=asc", "ca b a ca"),
        ("jobs?sort=name", "ca ca b a"),
        ("jobs?sort=tasks&order=asc", "ca ca a b"),
        ("jobs?sort=failed&failures=true", "b a"),
        ("jobs?sort=name&search=A&order=asc", "a ca ca"),
        (
            "jobs?sort=name&finished_after=2020-01-01&counts=true",
            "ca ca b a",
        ),
        ("jobs?state=COMPLETED&counts=true&search=a", "ca ca"),
        ("jobs?group=g", "a b"),
        ("jobs?namespace=team", "ca"),
        ("jobs?label=fast%3DTrue", "ca"),
        ("jobs?label=app%3Dweb,fast%3Dtrue", "ca"),
        (&format!("jobs?owner={owner}"), "b"),
        ("jobs?created_before=2020-01-01", ""),
        ("agents?order=desc", "parent/child parent second first"),
        ("agents?state=PAUSED&order=asc", "first second parent/child"),
        ("agents?reason=parent_paused", "parent/child"),
        ("agents?parent=parent", "parent/child"),
        ("agents?label=app%3Dweb", "first"),
        ("agents?search=AREN", "parent/child parent"),
        ("agents?namespace=team", ""),
        (&format!("agents?owner={owner}"), "second"),
        (
            &format!("agents?owner={}&order=asc", admin.token_id),
            "first parent parent/child",
        ),
    ];
    for place in ["resident", "cold"] {
        for (query, expected) in cases {
            for limit in [1, 100] {
                let names = admin.names(query, limit).await.join(" ");
                assert_eq!(names, expected, "{query}, {place}, in pages of {limit}");
            }
        }
        cool_all(&server).await;
    }
}

#[tokio::test]
async fn records_counts_and_suggestions_are_unchanged() {
    let server = server().await;
    let admin = TokenClient::new(&server, Role::Admin).await;
    fill(&admin).await;
    let paths = [
        "jobs?counts=true",
        "jobs?counts=true&label=app%3Dweb&name=ca",
        "jobs?counts=true&state=FAILED&search=a",
        "jobs?label=app%3Dweb,canary",
        "jobs?owner=a%20test's%20Submiter",
        "sweeps?counts=true",
        "jobs/b",
        "jobs/b/tasks",
        "jobs/b/results",
        "jobs/b/progress",
        "jobs/bb",
        "agents",
        "agents/parent",
        "agents/parent/steps",
        "namespaces",
        "events?subject=b",
        "events?subject=bb",
        "events?subject=parent",
    ];
    let paths = paths.map(|path| format!("/api/v1/{path}"));
    let without_request_id = |text: &str| match serde_json::from_str::<Value>(text) {
        Ok(mut error) if error.get("request_id").is_some() => {
            error["request_id"] = Value::Null;
            error.to_string()
        }
        _ => text.to_owned(),
    };
    assert_unchanged(&admin, &paths, without_request_id).await;
}

#[tokio::test]
async fn the_overview_and_the_summary_are_unchanged() {
    let server = server().await;
    let admin = TokenClient::new(&server, Role::Admin).await;
    fill(&admin).await;
    let paths = ["overview", "overview?namespace=team", "cluster"];
    let without_times = |text: &str| {
        let mut body: Value = serde_json::from_str(text).unwrap();
        for field in ["now", "series", "resources", "revision"] {
            body[field] = Value::Null;
        }
        body.to_string()
    };
    assert_unchanged(
        &admin,
        &paths.map(|it| format!("/api/v1/{it}")),
        without_times,
    )
    .await;
    let overview = admin.get("overview").await.ok().json();
    assert_eq!(overview["failing"]["tasks"]["failed"], 3);
    assert_eq!(overview["failing"]["newest"][0]["name"], "a");
    assert_eq!(overview["agents_needing_attention"][0]["name"], "parent");
    let listed = overview["agents_needing_attention"].as_array().unwrap();
    let totals = json!([{"kind": "agent", "total": listed.len()}]);
    assert_eq!(overview["attention_totals"], totals);
}

#[tokio::test]
async fn metrics_count_cold_records() {
    let server = server().await;
    let admin = TokenClient::new(&server, Role::Admin).await;
    fill(&admin).await;
    let work_gauges = |text: &str| {
        let names = ["prism_jobs{", "prism_tasks{", "prism_agents{"];
        let is_work = |line: &&str| names.iter().any(|name| line.starts_with(name));
        text.lines().filter(is_work).collect()
    };
    assert_unchanged(&admin, &["/metrics"], work_gauges).await;
    let text = admin.send(Request::get("/metrics")).await.ok().text();
    for line in [
        "prism_tasks{state=\"FAILED\"} 3",
        "prism_resident_records{kind=\"job\"} 0",
        "prism_cold_records{kind=\"job\"} 4",
        "prism_cold_records{kind=\"agent\"} 4",
    ] {
        assert!(text.lines().any(|it| it == line), "{line}");
    }
}

#[tokio::test]
async fn orphans_include_cold_and_resident_agents() {
    let server = server().await;
    let admin = TokenClient::new(&server, Role::Admin).await;
    let other = TokenClient::new(&server, Role::Submitter).await;
    other.create_paused("a", json!({})).await;
    admin.create_paused("kept", json!({})).await;
    cool_all(&server).await;
    other.create("b", json!({})).await;
    admin.revoke(&other).await;
    assert_eq!(admin.names("orphans?", 1).await, ["a", "b"]);
    admin
        .post("orphans/pause", json!({"owner": other.token_id}))
        .await;
    assert_eq!(
        admin.names("agents?state=PAUSED", 100).await,
        ["b", "kept", "a"]
    );
}

#[tokio::test]
async fn a_scan_of_several_pages_finds_and_counts_each_match_once() {
    let server = server().await;
    let admin = TokenClient::new(&server, Role::Admin).await;
    for n in 0..300 {
        let labels = json!({"app": "web", "rare": (n % 149 == 0).to_string()});
        admin
            .submit(&format!("j{n}"), json!({"labels": labels}))
            .await;
        admin.create_paused(&format!("a{n}"), json!({})).await;
    }
    wait_for_jobs(&server).await;
    cool_all(&server).await;
    let query = "jobs?label=app%3Dweb,rare%3Dtrue&counts=true";
    assert_eq!(admin.names(query, 2).await, ["j298", "j149", "j0"]);
    assert_eq!(admin.get(query).await.ok().json()["counts"]["COMPLETED"], 3);
    let newest_first = Vec::from_iter((0..300).rev().map(|n| format!("a{n}")));
    assert_eq!(admin.names("agents?", 1_000).await, newest_first);
}
