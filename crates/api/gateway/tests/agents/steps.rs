//! Tests replays, fences, large values and archives.

use std::sync::Arc;

use prism_agents::AgentCommand;
use prism_gateway_kit::server;
use prism_state::{AgentStateCommand, Command};
use serde_json::json;

use super::Client;

#[tokio::test]
async fn a_new_run_replays_the_exact_result_and_fences_the_old_run() {
    let server = server().await;
    let client = Client::started(&server).await;
    let result = r#"{"z":123456789012345678901234567890,"a":1.0}"#;
    client
        .step(json!({"name": "s", "input": {"x": 1, "y": 2}}))
        .await;
    client
        .call("finish", format!(r#"{{"name":"s","result":{result}}}"#))
        .await
        .ok();
    client.post("agents/a/start", "").await.ok();
    let again = json!({"name": "s", "input": {"y": 2, "x": 1}});
    client.call("step", &again).await.error(409);
    assert!(
        client
            .post("agents/a/step?fence=2", again)
            .await
            .ok()
            .text()
            .contains(result)
    );
}

#[tokio::test]
async fn an_interrupted_step_parks_until_it_is_resolved() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.step(json!({"name": "pay"})).await;
    client.post("agents/a/start", "").await.ok();
    assert_eq!(
        client.get("agents/a?wait=20s").await.ok().json()["needs_decision"],
        true
    );
    client
        .post("agents/a/resume", json!({"result": "paid"}))
        .await
        .ok();
    assert_eq!(
        client.get("agents/a/steps").await.ok().json()["items"][0]["result"],
        "paid"
    );
}

#[tokio::test]
async fn a_step_waits_out_its_backoff() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.step(json!({"name": "s"})).await;
    client
        .call("finish", json!({"name": "s", "error": {"message": "busy"}}))
        .await
        .ok();
    assert_eq!(client.step(json!({"name": "s"})).await["attempt"], 2);
}

#[tokio::test]
async fn a_lost_result_parks_the_agent() {
    let server = server().await;
    let client = Client::started(&server).await;
    let large = "x".repeat(100_000);
    client.step(json!({"name": "s"})).await;
    client
        .call("finish", json!({"name": "s", "result": large}))
        .await
        .ok();
    assert_eq!(client.step(json!({"name": "s"})).await["result"], large);
    server.node.data.objects.lock().unwrap().clear();
    client.call("step", json!({"name": "s"})).await.error(503);
    assert_eq!(
        client.get("agents/a").await.ok().json()["reason"],
        "data_lost"
    );
}

#[tokio::test]
async fn an_archived_journal_is_readable_and_restored_for_the_next_run() {
    let server = server().await;
    let (client, control) = (Client::started(&server).await, &server.control);
    client.step(json!({"name": "s"})).await;
    client
        .call("finish", json!({"name": "s", "result": 5}))
        .await
        .ok();
    client
        .call("fail", json!({"message": "stopped"}))
        .await
        .ok();
    let archive = control
        .read(|s| s.agents().next_archive(s.agents().agents().next()?.id))
        .await
        .unwrap();
    let blob = control
        .blobs()
        .put_archive(&"default".parse().unwrap(), &archive.encode(), Vec::new())
        .await
        .unwrap();
    control
        .propose(
            Command::Agent(AgentStateCommand::Table(AgentCommand::Archive(
                blob,
                Arc::new(archive),
            ))),
            None,
        )
        .await
        .unwrap();
    assert_eq!(
        client.get("agents/a/steps").await.ok().json()["items"][0]["result"],
        5
    );
    client.post("agents/a/resume", "").await.ok();
    client.post("agents/a/start", "").await.ok();
    assert_eq!(
        client
            .post("agents/a/step?fence=2", json!({"name": "s"}))
            .await
            .ok()
            .json()["result"],
        5
    );
}

#[tokio::test]
async fn a_diverged_step_is_held_until_it_is_accepted() {
    let server = server().await;
    let client = Client::started(&server).await;
    client
        .step(json!({"name": "mail:11111111", "preview": "brief"}))
        .await;
    client
        .call("finish", json!({"name": "mail:11111111", "result": 1}))
        .await
        .ok();
    let start = client.post("agents/a/start", "").await.ok().json();
    assert_eq!(
        start["features"],
        json!(["replay", "queries", "turns", "forks"])
    );
    let operator = async {
        let agent = client.get("agents/a?wait=25s").await.ok().json();
        assert_eq!(agent["divergence"]["recorded"]["preview"], "brief");
        assert_eq!(agent["divergence"]["requested"]["preview"], "kind");
        let scope = prism_types::Scope {
            nouns: Some([prism_types::Noun::Explain].into()),
            ..Default::default()
        };
        let outsider = super::attention::limited(&server, scope).await;
        assert!(
            !outsider
                .get("explain/a")
                .await
                .ok()
                .text()
                .contains("brief")
        );
        assert_eq!(agent["steps"], 1);
        client
            .post("agents/a/resume", json!({"accept_divergence": true}))
            .await
            .ok();
    };
    let new = json!({"name": "mail:22222222", "preview": "kind"});
    let (step, ()) = tokio::join!(client.post("agents/a/step?fence=2", new), operator);
    assert_eq!(step.ok().json()["state"], "RUNNING");
}
