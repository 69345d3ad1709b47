//! The rights and quotas that a fork needs.

use prism_api::Role;
use prism_gateway_kit::{Request, Server, server};
use serde_json::{Value, json};

use super::Client;

async fn with_role(server: &Server, role: Role) -> Client<'_> {
    let token = server.token(role).await;
    Client { server, token }
}

async fn with_token(server: &Server, body: Value) -> Client<'_> {
    let admin = with_role(server, Role::Admin).await;
    let created = admin.post("tokens", body).await.ok().json();
    let token = created["token"].as_str().unwrap().to_owned();
    Client { server, token }
}

#[tokio::test]
async fn only_the_owner_or_an_operator_forks_and_then_owns_the_fork() {
    let server = server().await;
    let owner = Client::started(&server).await;
    owner.serve_turns(1..=1).await;
    let stranger = Client::submitter(&server).await;
    stranger.fork(json!({"name": "b"})).await.error(403);
    let operator = with_token(&server, json!({"name": "ops", "role": "operator"})).await;
    let forked = operator.fork(json!({"name": "b"})).await.ok().json();
    assert_eq!(forked["agent"]["owner"], "ops");
}

#[tokio::test]
async fn only_an_operator_forks_an_agent_whose_owner_was_revoked() {
    let server = server().await;
    let admin = with_role(&server, Role::Admin).await;
    let body = json!({"name": "leaver", "role": "submitter"});
    let created = admin.post("tokens", body).await.ok().json();
    let token = created["token"].as_str().unwrap().to_owned();
    let owner = Client {
        server: &server,
        token,
    };
    owner.start("a", json!({})).await;
    owner.serve_turns(1..=1).await;
    let path = format!("/api/v1/tokens/{}", created["id"].as_str().unwrap());
    let revoked = server
        .send(Request::new("DELETE", &path).token(&admin.token))
        .await;
    assert!(revoked.status < 300, "{}", revoked.status);
    let stranger = Client::submitter(&server).await;
    stranger.fork(json!({"name": "b"})).await.error(403);
    admin.fork(json!({"name": "b"})).await.ok();
}

#[tokio::test]
async fn a_token_that_cannot_change_agents_cannot_fork_them() {
    let server = server().await;
    Client::started(&server).await.serve_turns(1..=1).await;
    let body = json!({"name": "ops", "role": "operator", "verbs": ["read", "create"]});
    let creator = with_token(&server, body).await;
    creator.fork(json!({"name": "b"})).await.error(403);
}

#[tokio::test]
async fn a_fork_gets_no_host_right_that_its_creator_lacks() {
    let server = server().await;
    let owner = Client::submitter(&server).await;
    let rights = json!({"jobs": true, "allow": ["host-paths"]});
    owner.start("a", json!({"rights": rights})).await;
    owner.serve_turns(1..=1).await;
    let body = json!({"name": "ops", "role": "operator", "allow": []});
    let operator = with_token(&server, body).await;
    operator.fork(json!({"name": "b"})).await.error(403);
}

#[tokio::test]
async fn a_new_program_without_rights_keeps_the_originals_limits() {
    let server = server().await;
    let client = Client::submitter(&server).await;
    client.start("a", json!({"rights": {"keys": ["k"]}})).await;
    client.serve_turns(1..=1).await;
    let program = json!({"agent": "b", "external": true});
    let forked = client.fork(json!({"name": "b", "program": program})).await;
    assert_eq!(
        forked.ok().json()["agent"]["rights"],
        client.read("agents/a").await["rights"]
    );
}

#[tokio::test]
async fn a_fork_counts_against_the_quota_of_agents() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.serve_turns(1..=1).await;
    let admin = with_role(&server, Role::Admin).await;
    admin
        .put("namespaces/default", json!({"agents": 2}))
        .await
        .ok();
    client.fork(json!({"name": "b"})).await.ok();
    let refused = client.fork(json!({"name": "c"})).await.error(409);
    assert_eq!(refused["reason"], "limit_reached");
}

#[tokio::test]
async fn a_program_needs_the_right_to_spawn_its_forks() {
    let server = server().await;
    let client = Client::submitter(&server).await;
    client.start("a", json!({"rights": {}})).await;
    client.open_turn(1, json!(1)).await;
    let step = json!({"name": "calls/fork", "fork": {"name": "try"}});
    assert_eq!(client.step(step).await["error"]["code"], "forbidden");
}

#[tokio::test]
async fn a_token_that_runs_a_fork_cannot_raise_the_shared_budget_through_the_original() {
    let server = server().await;
    let owner = Client::submitter(&server).await;
    owner.start("a", json!({"budget": {"cost": 1}})).await;
    owner.serve_turns(1..=1).await;
    let runner = with_token(&server, json!({"name": "ops", "role": "operator"})).await;
    runner.fork(json!({"name": "b"})).await.ok();
    let raise = |cost: u32| runner.post("agents/a/resume", json!({"budget": {"cost": cost}}));
    raise(2).await.ok();
    runner.post("agents/b/start", "").await.ok();
    raise(3).await.error(403);
}
