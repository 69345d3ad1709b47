//! Audit scenarios for agents.

use prism_api::Op;

use super::auditor::Auditor;

/// The first run of the agent `a`.
const RUN: &str = "a?fence=1";

async fn start_agent(a: &Auditor, name: &str) {
    let spec = format!(r#"{{"agent": "{name}", "external": true}}"#);
    a.audited(Op::AgentPut, name, &spec).await;
    a.unaudited(Op::AgentStart, name, "").await;
}

pub async fn lifecycle() -> Vec<Op> {
    let a = Auditor::start().await;
    start_agent(&a, "a").await;
    a.audited(Op::AgentPause, "a", "").await;
    a.audited(Op::AgentResume, "a", "").await;
    let spec =
        r#"{"agent": "a", "external": true, "methods": {"m": {"input": {"type": "integer"}}}}"#;
    a.audited(Op::AgentUpgrade, "a", spec).await;
    a.audited(Op::AgentCancel, "a", "").await;
    a.audited(Op::AgentDelete, "a", "").await;
    a.finish().await
}

pub async fn messages() -> Vec<Op> {
    let a = Auditor::start().await;
    start_agent(&a, "a").await;
    let subscribe = r#"{"name": "s", "subscribe": {"topic": "news"}}"#;
    a.unaudited(Op::AgentStep, RUN, subscribe).await;
    let message = r#"{"body": "hunter2"}"#;
    a.audited(Op::AgentSend, "a", message).await;
    a.audited(Op::TopicPublish, "news", message).await;
    let call = r#"{"method": "m", "body": "hunter2"}"#;
    a.audited(Op::AgentCallCreate, "a", call).await;
    let ask = r#"{"name": "ask", "approval": {"prompt": "Pay?"}, "wait": false}"#;
    a.unaudited(Op::AgentStep, RUN, ask).await;
    let pending = a.get("approvals").await;
    let approval = format!("a {}", pending["items"][0]["id"].as_str().unwrap());
    a.audited(Op::AgentApprove, &approval, r#"{"approve": true}"#)
        .await;
    a.audited(Op::SharedKeyPut, "k", r#"{"value": "hunter2"}"#)
        .await;
    a.audited(Op::SharedKeyDelete, "k", "").await;
    a.finish().await
}

/// The calls of an agent's own program are recorded in its journal instead.
pub async fn program_calls() -> Vec<Op> {
    let a = Auditor::start().await;
    start_agent(&a, "a").await;
    a.unaudited(Op::AgentStep, RUN, r#"{"name": "s"}"#).await;
    a.unaudited(Op::AgentFinish, RUN, r#"{"name": "s", "result": 1}"#)
        .await;
    a.unaudited(Op::AgentWait, RUN, r#"{"steps": ["s"]}"#).await;
    assert_eq!(a.get("agents/a/steps").await["items"][0]["name"], "s");
    a.unaudited(Op::AgentCancelSteps, RUN, r#"{"steps": ["s"]}"#)
        .await;
    a.unaudited(Op::AgentStash, RUN, r#"{"number": 1, "state": 1}"#)
        .await;
    a.unaudited(Op::AgentComplete, RUN, "").await;
    start_agent(&a, "b").await;
    a.unaudited(Op::AgentFail, "b?fence=1", r#"{"message": "stopped"}"#)
        .await;
    a.finish().await
}
