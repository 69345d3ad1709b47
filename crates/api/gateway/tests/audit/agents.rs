//! Audit scenarios for agents.

use prism_api::Op;

use super::auditor::Auditor;

/// The first run of the agent `a`.
const RUN: &str = "a?fence=1";

async fn start_agent(a: &Auditor, name: &str) {
    let spec = format!(r#"{{"agent": "{name}", "external": true}}"#);
    a.check(Op::AgentPut, name, &spec).await;
    a.check(Op::AgentStart, name, "").await;
}

pub async fn lifecycle() -> Vec<Op> {
    let a = Auditor::start().await;
    start_agent(&a, "a").await;
    a.check(Op::AgentTokenCreate, "a", r#"{"kind": "client"}"#)
        .await;
    a.check(Op::AgentTokenRevoke, "a", "").await;
    a.check(Op::AgentSend, "a", r#"{"body": 1}"#).await;
    let receive = r#"{"name": "r", "receive": {}, "turn": true}"#;
    a.check(Op::AgentStep, RUN, receive).await;
    let end = r#"{"number": 1, "state": 1, "turn": {}}"#;
    a.check(Op::AgentStash, RUN, end).await;
    let fork = r#"{"name": "b", "message": {"body": "hunter2"}}"#;
    a.check(Op::AgentFork, "a", fork).await;
    a.check(Op::AgentPause, "a", "").await;
    a.check(Op::AgentResume, "a", "").await;
    let spec =
        r#"{"agent": "a", "external": true, "methods": {"m": {"input": {"type": "integer"}}}}"#;
    a.check(Op::AgentUpgrade, "a", spec).await;
    a.check(Op::AgentCancel, "a", "").await;
    a.check(Op::AgentDelete, "a", "").await;
    for program in ["old", "new"] {
        let spec = format!(r#"{{"agent": "chat", "command": ["{program}"]}}"#);
        a.check(Op::AgentTypePut, "chat", &spec).await;
    }
    a.check(Op::AgentTypeRollback, "chat", "").await;
    a.check(Op::AgentTypeDelete, "chat", "").await;
    a.finish().await
}

pub async fn messages() -> Vec<Op> {
    let a = Auditor::start().await;
    start_agent(&a, "a").await;
    let subscribe = r#"{"name": "s", "subscribe": {"topic": "news"}}"#;
    a.check(Op::AgentStep, RUN, subscribe).await;
    let message = r#"{"body": "hunter2"}"#;
    a.check(Op::AgentSend, "a", message).await;
    a.check(Op::TopicPublish, "news", message).await;
    let call = r#"{"method": "m", "body": "hunter2"}"#;
    a.check(Op::AgentCallCreate, "a", call).await;
    let ask = r#"{"name": "ask", "approval": {"prompt": "Pay?"}, "wait": false}"#;
    a.check(Op::AgentStep, RUN, ask).await;
    let pending = a.get("approvals").await;
    let approval = format!("a {}", pending["items"][0]["id"].as_str().unwrap());
    a.check(Op::AgentApprove, &approval, r#"{"approve": false}"#)
        .await;
    a.check(Op::SharedKeyPut, "k", r#"{"value": "hunter2"}"#)
        .await;
    a.check(Op::SharedKeyDelete, "k", "").await;
    a.finish().await
}

pub async fn tasks() -> Vec<Op> {
    let a = Auditor::start().await;
    let spec = r#"{"agent": "chat", "command": ["x"], "type": {"a2a": true}}"#;
    a.check(Op::AgentTypePut, "chat", spec).await;
    a.check(Op::CallerTokenCreate, "chat", r#"{"caller": "acme"}"#)
        .await;
    a.check(Op::CallerTokenRevoke, "chat", "").await;
    let mut tasks = Vec::new();
    for key in ["first", "second"] {
        let body = format!(r#"{{"key": "{key}", "context": "c", "body": "hunter2"}}"#);
        tasks.push(a.check(Op::AgentTaskCreate, "chat", &body).await.json());
    }
    let target = |at: usize| format!("chat {}", tasks[at]["id"].as_str().unwrap());
    a.check(Op::AgentTaskCancel, &target(1), "").await;
    let agent = tasks[0]["agent"].as_str().unwrap().replace('/', "%2F");
    let has_run = |s: &prism_state::State| s.agents().resident().any(|it| it.run.is_some());
    let has_started = |control: prism_control::Control| async move { control.read(has_run).await };
    a.server.wait_until(has_started).await;
    for step in [
        r#"{"name": "receive", "receive": {}, "turn": true}"#,
        r#"{"name": "ask", "approval": {"prompt": "Pay?"}, "wait": false}"#,
    ] {
        a.check(Op::AgentStep, &format!("{agent}?fence=1"), step)
            .await;
    }
    let answer = r#"{"key": "answer", "approve": false}"#;
    a.check(Op::AgentTaskApprove, &target(0), answer).await;
    a.check(Op::AgentTurnCancel, &agent, "").await;
    a.finish().await
}

/// The calls of an agent's own program are recorded in its journal instead.
pub async fn program_calls() -> Vec<Op> {
    let a = Auditor::start().await;
    start_agent(&a, "a").await;
    a.check(Op::AgentStep, RUN, r#"{"name": "s"}"#).await;
    a.check(Op::AgentFinish, RUN, r#"{"name": "s", "result": 1}"#)
        .await;
    a.check(Op::AgentWait, RUN, r#"{"steps": ["s"]}"#).await;
    assert_eq!(a.get("agents/a/steps").await["items"][0]["name"], "s");
    a.check(Op::AgentCancelSteps, RUN, r#"{"steps": ["s"]}"#)
        .await;
    a.check(Op::AgentStash, RUN, r#"{"number": 1, "state": 1}"#)
        .await;
    a.check(Op::AgentQuery, RUN, r#"{"methods": ["m"]}"#).await;
    a.check(Op::AgentComplete, RUN, "").await;
    start_agent(&a, "b").await;
    a.check(Op::AgentFail, "b?fence=1", r#"{"message": "stopped"}"#)
        .await;
    a.finish().await
}
