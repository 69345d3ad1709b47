//! Tests the tasks of a type that is served over A2A. The type's owner plays its program.

use prism_agents::limits::TURNS_IN_MEMORY;
use prism_control::Control;
use prism_gateway_kit::{Request, Server, http, server};
use prism_state::State;
use prism_types::TimeMs;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::Client;

pub(super) const TASKS: &str = "agent-types/chat/tasks";

/// The owner of the type `chat`.
pub(super) async fn served(server: &Server) -> Client<'_> {
    let owner = Client::submitter(server).await;
    let settings = json!({"a2a": true, "description": "Chats"});
    let spec = json!({"agent": "chat", "command": ["x"], "type": settings});
    owner.put("agent-types/chat", spec).await.ok();
    owner
}

pub(super) fn task_path(task: &Value) -> String {
    format!("{TASKS}/{}", task["id"].as_str().unwrap())
}

pub(super) fn agent_path(task: &Value) -> String {
    format!(
        "agents/{}",
        task["agent"].as_str().unwrap().replace('/', "%2F")
    )
}

impl Client<'_> {
    pub(super) async fn start_task(&self, key: &str) -> Value {
        let body = json!({"key": key, "context": "c", "body": key, "note": "n"});
        self.post(TASKS, body).await.ok().json()
    }

    pub(super) async fn read_task(&self, task: &Value) -> Value {
        self.get(&task_path(task)).await.ok().json()
    }

    /// Makes a call for the run with this fence, once it exists.
    async fn as_program(&self, task: &Value, fence: u64, call: &str, body: Value) -> Value {
        let name = task["agent"].as_str().unwrap();
        let has_run = |s: &State| {
            let mut agents = s.agents().resident();
            agents.any(|it| it.name.as_str() == name && it.fence == fence)
        };
        let has_started = |control: Control| async move { control.read(has_run).await };
        self.server.wait_until(has_started).await;
        let path = format!("{}/{call}?fence={fence}", agent_path(task));
        let response = self.post(&path, body).await.ok();
        serde_json::from_slice(&response.body).unwrap_or_default()
    }

    pub(super) async fn take_task(&self, task: &Value, fence: u64) {
        let receive = json!({"name": "calls/receive", "receive": {}, "turn": true});
        self.as_program(task, fence, "step", receive).await;
    }

    pub(super) async fn ask_in_task(&self, task: &Value, name: &str) {
        let approval = json!({"prompt": name, "details": {"account": 7}});
        let step = json!({"name": format!("calls/{name}"), "approval": approval, "wait": false});
        self.as_program(task, 1, "step", step).await;
    }

    async fn end_task(&self, task: &Value, (fence, number): (u64, u64), result: &Value) {
        let turn = json!({"result": result});
        let stash = json!({"fiber": "calls", "number": number, "changes": [], "turn": turn});
        self.as_program(task, fence, "stash", stash).await;
    }
}

#[tokio::test]
async fn concurrent_repeats_give_one_task_whose_result_a_waiting_caller_gets() {
    let server = server().await;
    let owner = served(&server).await;
    let send = || owner.post(TASKS, json!({"key": "k", "body": "hello"}));
    let sent = futures::future::join_all([0; 4].map(|_| send())).await;
    let tasks = Vec::from_iter(sent.into_iter().map(|it| it.ok().json()));
    let task = &tasks[0];
    assert!(tasks.iter().all(|it| it["id"] == task["id"]), "{tasks:?}");
    assert_eq!(owner.get(&agent_path(task)).await.ok().json()["mailbox"], 1);
    owner.take_task(task, 1).await;
    let (wait, result) = (format!("{}?wait=60s", task_path(task)), json!("hi"));
    let (done, ()) = tokio::join!(owner.get(&wait), owner.end_task(task, (1, 1), &result));
    let done = done.ok().json();
    assert_eq!(
        (&done["state"], &done["result"]),
        (&json!("COMPLETED"), &result)
    );
    assert_eq!(send().await.ok().json(), done);
}

#[tokio::test]
async fn an_archived_task_keeps_its_whole_result_and_is_not_sent_again() {
    let server = server().await;
    let owner = served(&server).await;
    let (first, large) = (owner.start_task("1").await, json!("x".repeat(100_000)));
    for number in 1..=u64::from(TURNS_IN_MEMORY) {
        let task = owner.start_task(&number.to_string()).await;
        let result = if number == 1 {
            large.clone()
        } else {
            json!(number)
        };
        owner.take_task(&task, 1).await;
        owner.end_task(&task, (1, number), &result).await;
    }
    let is_archived = |s: &State| s.agents().resident().all(|it| it.counts.turns == 0);
    server
        .wait_until(|control| async move { control.read(is_archived).await })
        .await;
    let again = owner.start_task("1").await;
    assert_eq!((&again["id"], &again["note"]), (&first["id"], &json!("n")));
    assert!(again["result"] == large && again["body"] == "1");
    for list in [TASKS.to_owned(), format!("{}/turns", agent_path(&first))] {
        assert!(owner.get(&list).await.ok().text().len() < 100_000, "{list}");
    }
}

#[tokio::test]
async fn a_cancelled_task_stops_its_run_and_the_next_task_is_served() {
    let server = server().await;
    let owner = served(&server).await;
    let (first, second) = (owner.start_task("1").await, owner.start_task("2").await);
    owner.take_task(&first, 1).await;
    let step = json!({"name": "calls/slow"});
    owner.as_program(&first, 1, "step", step).await;
    let cancelled = owner
        .post(&format!("{}/cancel", task_path(&first)), "")
        .await;
    assert_eq!(cancelled.ok().json()["state"], "CANCELLED");
    owner.take_task(&second, 2).await;
    owner.end_task(&second, (2, 2), &json!(2)).await;
    assert_eq!(owner.read_task(&second).await["result"], 2);
    let late = owner
        .post(&format!("{}/cancel", task_path(&second)), "")
        .await;
    assert_eq!(late.error(409)["reason"], "wrong_state");
}

#[tokio::test]
async fn a_run_gets_the_outside_work_that_has_not_ended() {
    let server = server().await;
    let owner = served(&server).await;
    let task = owner.start_task("1").await;
    owner.take_task(&task, 1).await;
    let name = "calls/order/place";
    let step = json!({"name": name});
    owner.as_program(&task, 1, "step", step).await;
    let started = |key: &str| json!({"key": key, "description": "an order", "note": "42"});
    let work = [started("a"), started("b"), json!({"key": "a"})];
    let finish = json!({"name": name, "result": null, "outside_work": work});
    owner.as_program(&task, 1, "finish", finish).await;
    let reply = owner.as_program(&task, 1, "start", json!({})).await;
    let expected = json!([{"key": "b", "note": "42", "fiber": "calls/order"}]);
    assert_eq!(reply["outside_work"], expected);
}

#[tokio::test]
async fn a_wait_for_a_queued_task_ends_when_an_earlier_one_needs_input() {
    let server = server().await;
    let owner = served(&server).await;
    let (first, second) = (owner.start_task("1").await, owner.start_task("2").await);
    owner.take_task(&first, 1).await;
    assert_eq!(owner.read_task(&second).await["behind"], Value::Null);
    let wait = format!("{}?wait=60s&until_blocked=true", task_path(&second));
    let (queued, ()) = tokio::join!(owner.get(&wait), owner.ask_in_task(&first, "pay"));
    assert_eq!(queued.ok().json()["behind"], first["id"]);
}

#[tokio::test]
async fn the_sender_of_a_cancelled_message_stops_waiting() {
    let server = server().await;
    let client = Client::started(&server).await;
    let sent = client.post("agents/a/messages", json!({"body": 1})).await;
    let id = sent.ok().json()["id"].as_str().unwrap().to_owned();
    let wait = format!("agents/a/turns?message={id}&wait=60s");
    let cancel = client.post("agents/a/turns/cancel", json!({"message": id}));
    let (waited, cancelled) = tokio::join!(client.get(&wait), cancel);
    assert_eq!(cancelled.ok().json()["message"], id);
    assert_eq!(waited.error(409)["reason"], "wrong_state");
}

#[tokio::test]
async fn a_feed_starts_with_the_task_and_closes_when_it_has_finished() {
    let server = server().await;
    let owner = served(&server).await;
    let task = owner.start_task("1").await;
    let request = Request::get(&format!("/api/v1/{}/feed", task_path(&task))).token(&owner.token);
    let mut socket = TcpStream::connect(server.address).await.unwrap();
    socket.write_all(&request.bytes()).await.unwrap();
    let mut all = Vec::new();
    let follow = async {
        for state in ["QUEUED", "WORKING", "INPUT_REQUIRED"] {
            match state {
                "WORKING" => owner.take_task(&task, 1).await,
                "INPUT_REQUIRED" => owner.ask_in_task(&task, "pay").await,
                _ => {}
            }
            while !String::from_utf8_lossy(&all).contains(state) {
                assert_ne!(socket.read_buf(&mut all).await.unwrap(), 0);
            }
        }
        owner.end_task(&task, (1, 1), &json!(1)).await;
        socket.read_to_end(&mut all).await.unwrap();
    };
    let limit = std::time::Duration::from_secs(60);
    tokio::time::timeout(limit, follow).await.unwrap();
    let states = |text: String| {
        let data = text.lines().filter_map(|line| line.strip_prefix("data: "));
        Vec::from_iter(data.map(|it| serde_json::from_str::<Value>(it).unwrap()["state"].take()))
    };
    let expected = ["QUEUED", "WORKING", "INPUT_REQUIRED", "COMPLETED"];
    assert_eq!(states(http::parse(&all).text()), expected);
    let later = owner.get(&format!("{}/feed", task_path(&task))).await;
    assert_eq!(states(later.ok().text()), ["COMPLETED"]);
}

#[tokio::test]
async fn a_list_has_pages_filters_and_contexts_as_the_caller_wrote_them() {
    let server = server().await;
    let owner = served(&server).await;
    let mut tasks = Vec::new();
    for (key, context) in [("1", "a/b ü~"), ("2", "a/b ü~"), ("3", "c.d")] {
        let task = owner
            .post(TASKS, json!({"key": key, "context": context}))
            .await;
        tasks.push(owner.read_task(&task.ok().json()).await);
        assert_eq!(tasks.last().unwrap()["context"], context);
    }
    let cancel = format!("{}/cancel", task_path(&tasks[0]));
    owner.post(&cancel, "").await.ok();
    let list = async |query: &str| owner.get(&format!("{TASKS}?{query}")).await.ok().json();
    let first = list("limit=2").await;
    let rest = list(&format!("cursor={}", first["next"].as_str().unwrap())).await;
    let all = [&first, &rest].map(|page| page["items"].as_array().unwrap().clone());
    let all = all.concat();
    assert!(
        all.is_sorted_by_key(|it| std::cmp::Reverse(TimeMs::deserialize(&it["updated"]).unwrap()))
    );
    assert!(
        tasks
            .iter()
            .all(|task| all.iter().any(|it| it["id"] == task["id"]))
    );
    assert_eq!((all.len(), &rest["total"]), (3, &json!(3)));
    assert_eq!(
        list("state=CANCELLED").await["items"][0]["id"],
        tasks[0]["id"]
    );
    assert_eq!(list("context=c.d").await["total"], 1);
}

#[tokio::test]
async fn invalid_tasks_create_no_agent() {
    let server = server().await;
    let owner = served(&server).await;
    let methods = json!({"add": {"input": {"type": "integer"}}});
    let spec =
        json!({"agent": "chat", "command": ["x"], "methods": methods, "type": {"a2a": true}});
    owner.put("agent-types/chat", spec).await.ok();
    for body in [
        json!({"key": ""}),
        json!({"key": "k", "context": ""}),
        json!({"key": "k", "context": "x".repeat(161)}),
        json!({"key": "k", "method": "subtract"}),
        json!({"key": "k", "method": "add", "body": "one"}),
    ] {
        owner.post(TASKS, body).await.error(400);
    }
    assert_eq!(owner.get("agent-types/chat").await.ok().json()["agents"], 0);
}
