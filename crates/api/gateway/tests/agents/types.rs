//! Tests the routes of agent types.

use prism_api::Role;
use prism_gateway_kit::{HttpResponse, Request, Server, server};
use serde_json::{Value, json};

use super::Client;

fn spec(program: &str) -> Value {
    let methods = json!({"add": {"input": {"type": "integer"}}});
    json!({"agent": "chat", "command": [program], "methods": methods})
}

async fn deployed(server: &Server) -> Client<'_> {
    let owner = Client::submitter(server).await;
    owner.put("agent-types/chat", spec("v1")).await.ok();
    owner
}

impl Client<'_> {
    async fn message(&self, key: &str) -> HttpResponse {
        self.post(&format!("agents/chat%2F{key}/messages"), json!({"body": 1}))
            .await
    }

    async fn field(&self, path: &str, field: &str) -> Value {
        self.get(path).await.ok().json()[field].take()
    }
}

#[tokio::test]
async fn concurrent_first_messages_create_one_agent_that_the_deployer_owns() {
    let server = server().await;
    let (owner, sender) = (deployed(&server).await, Client::submitter(&server).await);
    for sent in futures::future::join_all([0; 4].map(|_| sender.message("Al%40x.org"))).await {
        sent.ok();
    }
    let items = owner.field("agents?type=chat&version=1", "items").await;
    assert_eq!(items.as_array().unwrap().len(), 1);
    assert_eq!(
        (&items[0]["mailbox"], &items[0]["parent"]),
        (&json!(4), &Value::Null)
    );
    let token = json!({"kind": "client"});
    sender
        .post("agents/chat%2FAl%40x.org/tokens", &token)
        .await
        .error(403);
    owner
        .post("agents/chat%2FAl%40x.org/tokens", &token)
        .await
        .ok();
}

#[tokio::test]
async fn only_a_valid_first_call_creates_the_agent() {
    let server = server().await;
    let owner = deployed(&server).await;
    let call = |body: Value| json!({"method": "add", "body": body});
    owner
        .post("agents/chat%2Fal/calls", call(json!("x")))
        .await
        .error(400);
    owner.message("a%20b").await.error(400);
    assert_eq!(owner.field("agent-types/chat", "agents").await, 0);
    let called = owner.post("agents/chat%2Fal/calls", call(json!(1))).await;
    assert_eq!(called.ok().json()["state"], "WAITING");
}

#[tokio::test]
async fn a_token_can_precede_the_first_message_and_creates_no_other_agent() {
    let server = server().await;
    let owner = deployed(&server).await;
    let created = owner
        .post("agents/chat%2Fal/tokens", json!({"kind": "client"}))
        .await;
    let token = created.ok().json()["token"].as_str().unwrap().to_owned();
    let client = Client {
        server: &server,
        token,
    };
    client.message("al").await.ok();
    client.message("bob").await.error(404);
}

#[tokio::test]
async fn a_type_shows_its_methods_and_who_may_call_them() {
    let server = server().await;
    let owner = deployed(&server).await;
    let viewer = Client {
        server: &server,
        token: server.token(Role::Viewer).await,
    };
    for (client, may_call) in [(&owner, true), (&viewer, false)] {
        let items = client.field("agent-types", "items").await;
        assert_eq!(items[0]["may_call"], may_call);
        assert_eq!(items[0]["methods"], json!(["add"]));
        assert_eq!(items[0]["schemas"], Value::Null);
    }
    let schemas = owner.field("agent-types/chat", "schemas").await;
    assert_eq!(schemas["add"]["input"], json!({"type": "integer"}));
}

#[tokio::test]
async fn a_dry_run_changes_nothing() {
    let server = server().await;
    let owner = deployed(&server).await;
    let plan = owner.put("agent-types/chat?dry_run=true", spec("v2")).await;
    assert_eq!(plan.ok().json()["agent_type"]["version"], 2);
    assert_eq!(owner.field("agent-types/chat", "version").await, 1);
}

#[tokio::test]
async fn only_an_operator_takes_a_type_over() {
    let server = server().await;
    deployed(&server).await;
    let other = Client::submitter(&server).await;
    other.put("agent-types/chat", spec("v2")).await.error(403);
    other.post("agent-types/chat/rollback", "").await.error(403);
    let operator = Client {
        server: &server,
        token: server.token(Role::Operator).await,
    };
    let taken = operator.put("agent-types/chat", spec("v1")).await;
    assert_eq!(taken.ok().json()["agent_type"]["version"], 2);
}

#[tokio::test]
async fn removing_agents_with_their_type_needs_consent() {
    let server = server().await;
    let owner = deployed(&server).await;
    owner.message("al").await.ok();
    let remove = |query: &str| {
        Request::new("DELETE", &format!("/api/v1/agent-types/chat{query}")).token(&owner.token)
    };
    let refusal = server.send(remove("")).await.error(409);
    assert_eq!(refusal["details"]["data_impact"][0]["loss"], true);
    assert_eq!(
        server.send(remove("?accept_data_loss=true")).await.status,
        204
    );
}
