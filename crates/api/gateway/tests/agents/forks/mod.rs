//! Forks of past turns, and their lineage.

mod access;
mod bounds;
mod resending;

use prism_gateway_kit::{HttpResponse, Request, server};
use prism_state::State;
use serde_json::{Value, json};

use super::Client;

impl Client<'_> {
    /// Sends `a` a message, and lets its program read it.
    async fn open_turn(&self, number: u64, body: Value) {
        let message = json!({"subject": "chat", "body": body});
        self.post("agents/a/messages", message).await.ok();
        self.read_message(number).await;
    }

    async fn read_message(&self, number: u64) {
        let name = format!("calls/receive@{number}");
        self.step(json!({"name": name, "receive": {}, "turn": true}))
            .await;
    }

    async fn close_turn(&self, number: u64) {
        let end = json!({"fiber": "calls", "number": number, "state": number, "turn": {}});
        self.call("stash", end).await.ok();
    }

    async fn local_step(&self, name: &str) {
        self.step(json!({"name": name, "input": name})).await;
        let finish = json!({"name": name, "result": null});
        self.call("finish", finish).await.ok();
    }

    /// Serves turns whose message and state are their number, with one step each.
    async fn serve_turns(&self, numbers: std::ops::RangeInclusive<u64>) {
        for number in numbers {
            self.open_turn(number, json!(number)).await;
            self.local_step(&format!("calls/pay-{number}")).await;
            self.close_turn(number).await;
        }
    }

    async fn fork(&self, body: Value) -> HttpResponse {
        self.post("agents/a/fork", body).await
    }

    async fn read(&self, path: &str) -> Value {
        self.get(path).await.ok().json()
    }

    async fn state_of(&self, agent: &str) -> Value {
        self.read(&format!("agents/{agent}/state")).await["stashes"]["calls"]["state"].take()
    }

    /// Starts the fork `b`, and returns its unread messages.
    async fn mail_of_fork(&self) -> Vec<Value> {
        let count = self.read("agents/b").await["mailbox"].as_u64().unwrap();
        let fence = self.post("agents/b/start", "").await.ok().json()["fence"].take();
        let mut messages = Vec::new();
        for index in 0..count {
            let step = json!({"name": format!("mail-{index}"), "receive": {}});
            let step = self
                .post(&format!("agents/b/step?fence={fence}"), step)
                .await;
            messages.push(step.ok().json()["result"].take());
        }
        messages
    }
}

fn each(items: &Value, field: &str) -> Value {
    let items = items.as_array().unwrap().iter();
    items.map(|item| item[field].clone()).collect()
}

#[tokio::test]
async fn a_fork_has_the_state_of_its_turn_and_leaves_the_original() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.serve_turns(1..=3).await;
    let forked = client.fork(json!({"name": "b", "at": 2})).await.ok().json();
    let fork = &forked["agent"];
    assert_eq!(
        json!([fork["turns"], fork["mailbox"], forked["resent"]]),
        json!([2, 0, 0])
    );
    assert_eq!(client.state_of("b").await, 2);
    assert_eq!(client.state_of("a").await, 3);
}

#[tokio::test]
async fn a_message_commits_with_the_fork_and_a_retry_repeats_neither() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.serve_turns(1..=1).await;
    let body = json!({"name": "b", "message": {"subject": "chat", "body": "again"}});
    let send = || {
        let request = Request::post("/api/v1/agents/a/fork", body.to_string());
        server.send(
            request
                .token(&client.token)
                .header("idempotency-key", "once"),
        )
    };
    let first = send().await.ok().json();
    client.serve_turns(2..=2).await;
    let retried = send().await.ok().json();
    assert_eq!(retried["agent"]["id"], first["agent"]["id"]);
    let mail = json!(client.mail_of_fork().await);
    assert_eq!(each(&mail, "body"), json!(["again"]));
    assert_eq!(each(&mail, "id"), json!([retried["message"]]));
}

#[tokio::test]
async fn only_the_same_request_attaches_to_a_fork() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.serve_turns(1..=2).await;
    for created in [true, false] {
        let forked = client.fork(json!({"name": "b", "at": 1})).await;
        assert_eq!(forked.ok().json()["created"], created);
    }
    for other in [
        json!({"name": "b", "at": 2}),
        json!({"name": "b", "at": 1, "message": {"body": 1}}),
        json!({"name": "a", "at": 1}),
    ] {
        client.fork(other).await.error(409);
    }
}

#[tokio::test]
async fn a_bad_request_creates_nothing() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.fork(json!({"name": "b"})).await.error(404);
    client.serve_turns(1..=1).await;
    let program = |name: &str, input: u32| json!({"agent": name, "external": true, "input": input});
    for (body, status) in [
        (json!({"name": "b", "at": 0}), 404),
        (json!({"name": "b", "at": 2}), 404),
        (json!({"name": "Not a name"}), 400),
        (json!({"name": "a/b"}), 400),
        (json!({"name": "b", "consent": "1-0-0"}), 400),
        (json!({"name": "b", "program": program("c", 1)}), 400),
        (json!({"name": "b", "program": program("b", 1)}), 400),
    ] {
        client.fork(body).await.error(status);
    }
    assert_eq!(
        each(&client.read("agents").await["items"], "name"),
        json!(["a"])
    );
}

#[tokio::test]
async fn a_new_program_applies_only_to_the_fork() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.serve_turns(1..=1).await;
    let program = json!({"agent": "b", "external": true, "labels": {"fix": "yes"}});
    let forked = client.fork(json!({"name": "b", "program": program})).await;
    assert_eq!(forked.ok().json()["agent"]["labels"], json!({"fix": "yes"}));
    assert_eq!(client.read("agents/a").await["labels"], json!({}));
}

#[tokio::test]
async fn views_and_the_list_show_the_lineage() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.serve_turns(1..=2).await;
    for (name, at) in [("b", 1), ("c", 2)] {
        client.fork(json!({"name": name, "at": at})).await.ok();
    }
    let original = client.read("agents/a").await;
    assert_eq!(original["forks"], 2);
    assert_eq!(
        client.read("agents/b").await["forked_from"],
        json!({"agent": "a", "id": original["id"], "turn": 1})
    );
    let first = client.read("agents?forked_from=a&limit=1").await;
    let cursor = first["next"].as_str().unwrap();
    let second = client
        .read(&format!("agents?forked_from=a&cursor={cursor}"))
        .await;
    let mut names = [&first, &second].map(|page| each(&page["items"], "name").to_string());
    names.sort();
    assert_eq!(names, [r#"["b"]"#, r#"["c"]"#]);
    assert_eq!(
        client.read("agents?forked_from=b").await["items"],
        json!([])
    );
}

#[tokio::test]
async fn a_turn_with_a_pending_child_is_refused_by_name() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.serve_turns(1..=1).await;
    client.open_turn(2, json!(2)).await;
    client
        .step(json!({"name": "calls/spawn", "spawn": {"name": "helper"}}))
        .await;
    client.close_turn(2).await;
    let turns = client.read("agents/a/turns").await["items"].take();
    assert_eq!(each(&turns, "forkable"), json!([false, true]));
    assert!(turns[0]["fork_obstacle"].to_string().contains("a/helper"));
    let refused = client.fork(json!({"name": "b"})).await.error(409);
    assert!(refused["message"].to_string().contains("a/helper"));
    client.get("agents/a/fork").await.error(409);
}

#[tokio::test]
async fn an_archived_turn_is_forked_and_its_successors_are_listed() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.serve_turns(1..=33).await;
    let is_archived = |s: &State| {
        let mut agents = s.agents().agents();
        agents.any(|agent| s.agents().turn_archives(agent.id).next().is_some())
    };
    server
        .wait_until(|control| async move { control.read(is_archived).await })
        .await;
    let turn = client.read("agents/a/turns?number=2").await;
    assert_eq!(turn["items"][0]["forkable"], true);
    let plan = client.read("agents/a/fork?at=2").await;
    assert_eq!(
        each(&plan["turns"], "number"),
        json!(Vec::from_iter(3..=33))
    );
    client.fork(json!({"name": "b", "at": 2})).await.ok();
    assert_eq!(client.state_of("b").await, 2);
}

#[tokio::test]
async fn a_fork_shows_the_budget_that_it_shares() {
    let server = server().await;
    let client = Client::submitter(&server).await;
    client.start("a", json!({"budget": {"cost": 5}})).await;
    client.serve_turns(1..=1).await;
    let fork = client.fork(json!({"name": "b"})).await.ok().json()["agent"].take();
    assert_eq!(
        json!([fork["budget"]["cost"], fork["budget_of"]]),
        json!([5.0, "a"])
    );
}
