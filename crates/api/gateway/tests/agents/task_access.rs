//! Tests who sees a served type and its tasks.

use prism_gateway_kit::{Request, server};
use serde_json::{Value, json};

use super::Client;
use super::tasks::{TASKS, agent_path, served, task_path};

impl<'a> Client<'a> {
    async fn new_caller(&self, body: Value) -> Client<'a> {
        let created = self.post("agent-types/chat/tokens", body).await.ok().json();
        Client {
            server: self.server,
            token: created["token"].as_str().unwrap().to_owned(),
        }
    }
}

#[tokio::test]
async fn only_a_served_type_has_a_public_card_and_tasks() {
    let server = server().await;
    let owner = served(&server).await;
    let card = || server.send(Request::get("/api/v1/agent-types/chat/card"));
    assert_eq!(card().await.ok().json()["description"], "Chats");
    let view = owner.get("agent-types/chat").await.ok().json();
    assert_eq!(view["a2a"]["url"], "/a2a/default/chat");
    let spec = json!({"agent": "chat", "command": ["x"]});
    let deployed = owner.put("agent-types/chat", spec).await.ok().json();
    assert_eq!(deployed["agent_type"]["version"], 1);
    card().await.error(404);
    owner.post(TASKS, json!({"key": "k"})).await.error(404);
}

#[tokio::test]
async fn callers_with_the_same_key_and_context_share_nothing() {
    let server = server().await;
    let owner = served(&server).await;
    let acme = owner.new_caller(json!({"caller": "acme"})).await;
    let task = acme.start_task("k").await;
    for other in [
        owner.new_caller(json!({"caller": "acme-2"})).await,
        Client::submitter(&server).await,
    ] {
        let path = task_path(&task);
        other.get(&path).await.error(404);
        other.get(&format!("{path}/feed")).await.error(404);
        other.post(&format!("{path}/cancel"), "").await.error(404);
        assert_eq!(other.get(TASKS).await.ok().json()["total"], 0);
        assert_ne!(other.start_task("k").await["agent"], task["agent"]);
    }
    acme.get(&agent_path(&task)).await.error(403);
    assert_eq!(acme.get(TASKS).await.ok().json()["total"], 1);
}

#[tokio::test]
async fn a_replaced_token_keeps_the_tasks_of_its_caller() {
    let server = server().await;
    let owner = served(&server).await;
    let old = owner.new_caller(json!({"caller": "acme"})).await;
    let task = old.start_task("k").await;
    let revoke = Request::new("DELETE", "/api/v1/agent-types/chat/tokens?caller=acme");
    assert_eq!(server.send(revoke.token(&owner.token)).await.status, 204);
    old.get(TASKS).await.error(401);
    let new = owner.new_caller(json!({"caller": "acme"})).await;
    assert_eq!(new.read_task(&task).await["agent"], task["agent"]);
}

#[tokio::test]
async fn only_the_owner_names_callers_and_they_see_only_their_type() {
    let server = server().await;
    let (owner, other) = (served(&server).await, Client::submitter(&server).await);
    let body = json!({"caller": "acme"});
    other
        .post("agent-types/chat/tokens", &body)
        .await
        .error(403);
    let spec = json!({"agent": "billing", "command": ["x"], "type": {"a2a": true}});
    other.put("agent-types/billing", spec).await.ok();
    let acme = owner.new_caller(body).await;
    let types = acme.get("agent-types").await.ok().json();
    let [chat] = types["items"].as_array().unwrap().as_slice() else {
        panic!("expected one type: {types}");
    };
    assert_eq!(
        (&chat["may_call"], &chat["owner"]),
        (&json!(true), &Value::Null)
    );
    let remove = Request::new("DELETE", "/api/v1/agent-types/chat");
    assert_eq!(server.send(remove.token(&owner.token)).await.status, 204);
    acme.get("agent-types").await.error(401);
}

#[tokio::test]
async fn answering_needs_the_right_and_a_repeat_answers_nothing() {
    let server = server().await;
    let owner = served(&server).await;
    let plain = owner.new_caller(json!({"caller": "acme"})).await;
    let approver = json!({"caller": "acme", "approve": true});
    let approver = owner.new_caller(approver).await;
    let task = plain.start_task("k").await;
    owner.take_task(&task, 1).await;
    owner.ask_in_task(&task, "first").await;
    let details = |view: Value| view["approvals"][0]["details"].clone();
    assert_eq!(details(plain.read_task(&task).await), Value::Null);
    assert_eq!(
        details(approver.read_task(&task).await),
        json!({"account": 7})
    );
    let path = format!("{}/answers", task_path(&task));
    let yes = json!({"key": "yes", "approve": true});
    plain.post(&path, &yes).await.error(403);
    assert_eq!(
        approver.post(&path, &yes).await.ok().json()["state"],
        "WORKING"
    );
    owner.ask_in_task(&task, "second").await;
    let repeated = approver.post(&path, &yes).await.ok().json();
    assert_eq!(repeated["approvals"][0]["prompt"], "second");
}
