//! Tests the agent routes, mostly with external agents.

mod access;
mod attention;
mod browser;
mod cancellation;
mod feed;
mod forks;
mod jobs;
mod messages;
mod queries;
mod results;
mod rights;
mod steps;
mod task_access;
mod tasks;
mod tokens;
mod turns;
mod types;

use prism_api::Role;
use prism_gateway_kit::{HttpResponse, Request, Server, server};
use serde_json::{Value, json};

/// An API client with one token.
struct Client<'a> {
    server: &'a Server,
    token: String,
}

impl<'a> Client<'a> {
    /// A submitter that has started the external agent `a`.
    async fn started(server: &'a Server) -> Self {
        let client = Self::submitter(server).await;
        client.start("a", json!({})).await;
        client
    }

    async fn submitter(server: &'a Server) -> Self {
        let token = server.token(Role::Submitter).await;
        Self { server, token }
    }

    async fn start(&self, name: &str, mut spec: Value) {
        spec["agent"] = json!(name);
        spec["external"] = json!(true);
        self.put(&format!("agents/{name}"), spec).await.ok();
        self.post(&format!("agents/{name}/start"), json!({}))
            .await
            .ok();
    }

    async fn get(&self, path: &str) -> HttpResponse {
        self.server
            .send(Request::get(&format!("/api/v1/{path}")).token(&self.token))
            .await
    }

    async fn put(&self, path: &str, body: Value) -> HttpResponse {
        self.server
            .send(Request::put(&format!("/api/v1/{path}"), body.to_string()).token(&self.token))
            .await
    }

    async fn post(&self, path: &str, body: impl ToString) -> HttpResponse {
        self.server
            .send(Request::post(&format!("/api/v1/{path}"), body.to_string()).token(&self.token))
            .await
    }

    /// A call of the first run of `a`.
    async fn call(&self, name: &str, body: impl ToString) -> HttpResponse {
        self.post(&format!("agents/a/{name}?fence=1"), body).await
    }

    async fn step(&self, body: Value) -> Value {
        self.call("step", body).await.ok().json()
    }
}

#[tokio::test]
async fn the_same_spec_attaches_without_the_registry() {
    let server = server().await;
    server.node.data.enable();
    let client = Client::started(&server).await;
    let spec = |input: u32| json!({"agent": "b", "image": "app", "command": ["x"], "input": input});
    for created in [true, false] {
        assert_eq!(
            client.put("agents/b", spec(1)).await.ok().json()["created"],
            created
        );
    }
    client.put("agents/b", spec(2)).await.error(409);
    assert_eq!(server.node.data.lookups.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn sub_agents_are_listed_under_their_parent() {
    let server = server().await;
    let client = Client::started(&server).await;
    client
        .step(json!({"name": "s", "spawn": {"name": "child", "input": 7}}))
        .await;
    let page = client.get("agents?parent=a").await.ok().json();
    assert_eq!(page["items"][0]["name"], "a/child");
    assert_eq!(client.get("agents/a%2Fchild").await.ok().json()["input"], 7);
}

#[tokio::test]
async fn a_reached_budget_holds_steps_until_it_is_raised() {
    let server = server().await;
    let client = Client::started(&server).await;
    client
        .post("agents/a/resume", json!({"budget": {"cost": 0.5}}))
        .await
        .ok();
    client.step(json!({"name": "first"})).await;
    client
        .call(
            "finish",
            json!({"name": "first", "result": 1, "usage": {"cost": 0.75}}),
        )
        .await
        .ok();
    let held = client
        .call("step", json!({"name": "next", "wait": false}))
        .await;
    assert_eq!(held.error(409)["details"]["state"], "PAUSED");
    let supervisor = Client::submitter(&server).await;
    let (step, _) = tokio::join!(
        client.step(json!({"name": "next"})),
        supervisor.post("agents/a/resume", json!({"budget": {"cost": 2}}))
    );
    assert_eq!(step["state"], "RUNNING");
}

#[tokio::test]
async fn changes_are_audited_and_steps_are_not() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.step(json!({"name": "s"})).await;
    client.post("agents/a/pause", "").await.ok();
    let admin = Client {
        server: &server,
        token: server.token(Role::Admin).await,
    };
    let events = admin.get("events").await.ok().text();
    assert!(
        events.contains("audit.agent_pause") && !events.contains("audit.agent_step"),
        "{events}"
    );
}
