//! Audit scenarios for sandboxes, workloads, apps and stacks.
//!
//! Starting a command or opening a channel is audited. The traffic that follows is not.

use prism_api::Op;
use prism_gateway_kit::Request;
use serde_json::json;

use super::auditor::{Auditor, SECRET, id_of};
use crate::workloads::apps::commit_version;
use crate::workloads::stacks::{commit, push_request};

const EXEC: &str = r#"{"id": "e", "argv": ["cat", "hunter2"], "env": {"PASSWORD": "hunter2"}}"#;
const CONNECT: &str = r#"{"connect": 80}"#;
const SIGNAL: &str = r#"{"signal": "TERM"}"#;
const SIZE: &str = r#"{"rows": 24, "columns": 80}"#;

pub async fn sandbox_lifecycle() -> Vec<Op> {
    let a = Auditor::start().await;
    let id = id_of(a.check(Op::SandboxCreate, "", r#"{"name": "b"}"#).await);
    a.check(Op::SandboxTimeout, "b", r#"{"timeout": "2h"}"#)
        .await;
    a.check(Op::SandboxUpdate, "b", r#"{"pause_retention": "2h"}"#)
        .await;
    for (op, paused) in [(Op::SandboxPause, true), (Op::SandboxResume, false)] {
        a.server.report_paused(id.parse().unwrap(), paused).await;
        a.check(op, "b", "").await;
    }
    let snapshot = id_of(a.check(Op::SnapshotCreate, "b", "").await);
    a.check(Op::SnapshotDelete, &snapshot, "").await;
    a.check(Op::SandboxFork, &id, "").await;
    a.check(Op::SandboxStop, &id, "").await;
    a.check(Op::SandboxStart, &id, "").await;
    a.check(Op::SandboxDelete, &id, "").await;
    a.finish().await
}

pub async fn sandbox_io() -> Vec<Op> {
    let a = Auditor::start().await;
    a.check(Op::SandboxCreate, "", r#"{"name": "b"}"#).await;
    a.check(Op::ExecStart, "b", EXEC).await;
    a.check(Op::ExecInput, "b e", SECRET).await;
    a.check(Op::ExecResize, "b e", SIZE).await;
    a.check(Op::ExecSignal, "b e", SIGNAL).await;
    a.check(Op::ExecStart, "b", r#"{"id": "f", "argv": ["cat"]}"#)
        .await;
    a.check(Op::SandboxSignal, "b", SIGNAL).await;
    a.check(Op::FilePut, "b?path=/work/f", SECRET).await;
    a.check(Op::FileDelete, "b?path=/work/f", "").await;
    let empty_tar = "\0".repeat(1024);
    a.check(Op::ArchivePut, "b?path=/work", &empty_tar).await;
    a.check(Op::ChannelOpen, "b", CONNECT).await;
    a.check(Op::ChannelWrite, "b 1", SECRET).await;
    a.check(Op::ChannelClose, "b 1", "").await;
    a.finish().await
}

pub async fn workloads() -> Vec<Op> {
    let a = Auditor::start().await;
    let spec = r#"{"workload": "w", "command": ["x"], "env": {"PASSWORD": "hunter2"}}"#;
    a.check(Op::WorkloadPlan, "w", spec).await;
    assert_eq!(a.get("workloads").await["items"], json!([]));
    a.check(Op::WorkloadApply, "w", spec).await;
    a.get("workloads/w?wait=20s").await;
    a.check(Op::WorkloadExecStart, "w", EXEC).await;
    a.check(Op::WorkloadExecInput, "w e", SECRET).await;
    a.check(Op::WorkloadExecResize, "w e", SIZE).await;
    a.check(Op::WorkloadExecSignal, "w e", SIGNAL).await;
    a.check(Op::WorkloadWake, "w", "").await;
    a.check(Op::WorkloadChannelOpen, "w", CONNECT).await;
    a.check(Op::WorkloadChannelWrite, "w 1", SECRET).await;
    a.check(Op::WorkloadChannelClose, "w 1", "").await;
    a.check(Op::WorkloadConsoleOpen, "w", "").await;
    a.check(Op::WorkloadConsoleWrite, "w 1", SECRET).await;
    a.check(Op::WorkloadConsoleClose, "w 1", "").await;
    a.check(Op::WorkloadSnapshotCreate, "w clean", "").await;
    a.check(Op::WorkloadSnapshotRestore, "w clean", "").await;
    a.check(Op::WorkloadSnapshotDelete, "w clean", "").await;
    a.check(Op::WorkloadScale, "w", r#"{"replicas": 2}"#).await;
    let edit = r#"{"set_env": {"TOKEN": "hunter2"}}"#;
    a.check(Op::WorkloadEditPlan, "w", edit).await;
    a.check(Op::WorkloadEdit, "w", edit).await;
    a.check(Op::WorkloadStop, "w", "").await;
    a.check(Op::WorkloadStart, "w", "").await;
    a.check(Op::WorkloadRestart, "w", "").await;
    a.check(Op::WorkloadRollback, "w", r#"{"revision": 1}"#)
        .await;
    a.check(Op::WorkloadDelete, "w", "").await;
    a.finish().await
}

pub async fn task_io() -> Vec<Op> {
    let a = &Auditor::start().await;
    a.check(Op::JobSubmit, "", r#"{"job": "held", "command": ["x"]}"#)
        .await;
    a.server
        .wait_until(
            |_| async move { a.get("jobs/held/tasks").await["items"][0]["status"] == "RUNNING" },
        )
        .await;
    a.check(Op::TaskExecStart, "held", EXEC).await;
    a.check(Op::TaskExecInput, "held e", SECRET).await;
    a.check(Op::TaskExecResize, "held e", SIZE).await;
    a.check(Op::TaskExecSignal, "held e", SIGNAL).await;
    a.check(Op::TaskChannelOpen, "held", CONNECT).await;
    a.check(Op::TaskChannelWrite, "held 1", SECRET).await;
    a.check(Op::TaskChannelClose, "held 1", "").await;
    a.finish().await
}

pub async fn agent_io() -> Vec<Op> {
    let a = &Auditor::start().await;
    a.check(Op::AgentPut, "a", r#"{"agent": "a", "command": ["x"]}"#)
        .await;
    let is_running = |s: &prism_state::State| {
        s.agents()
            .agents()
            .filter_map(|it| s.agent_instance(it))
            .any(|it| it.state == prism_types::InstanceState::Running)
    };
    a.server
        .wait_until(|control| async move { control.read(is_running).await })
        .await;
    a.check(Op::AgentExecStart, "a", EXEC).await;
    a.check(Op::AgentExecInput, "a e", SECRET).await;
    a.check(Op::AgentExecResize, "a e", SIZE).await;
    a.check(Op::AgentExecSignal, "a e", SIGNAL).await;
    a.check(Op::AgentChannelOpen, "a", CONNECT).await;
    a.check(Op::AgentChannelWrite, "a 1", SECRET).await;
    a.check(Op::AgentChannelClose, "a 1", "").await;
    let other = a.server.token(prism_api::Role::Submitter).await;
    let by_stranger = Request::post("/api/v1/agents/a/exec", EXEC).token(&other);
    a.server.send(by_stranger).await.error(403);
    a.finish().await
}

pub async fn stacks() -> Vec<Op> {
    let a = Auditor::start().await;
    let repository = tempfile::tempdir().unwrap();
    commit(repository.path(), "");
    let source = json!({"git": {"url": repository.path()}}).to_string();
    a.check(Op::StackBinds, "shop", &source).await;
    a.check(Op::StackPlan, "shop", &source).await;
    assert_eq!(a.get("stacks").await["items"], json!([]));
    a.check(Op::StackApply, "shop", &source).await;
    commit(repository.path(), "environment: [A=hunter2]");
    a.check(Op::StackRedeploy, "shop", "").await;
    commit(repository.path(), "environment: [B=hunter2]");
    let hook = a.get("stacks/shop/webhook").await;
    a.check_request(Op::StackPush, push_request(&hook)).await;
    a.assert_not_logged(hook["secret"].as_str().unwrap()).await;
    a.check(Op::StackDelete, "shop", "").await;
    a.finish().await
}

pub async fn apps() -> Vec<Op> {
    let a = Auditor::start().await;
    let repository = tempfile::tempdir().unwrap();
    *a.server.node.data.has_trees.lock().unwrap() = true;
    commit_version(repository.path(), "1");
    let body = json!({"git": {"url": repository.path()}, "settings": {"command": "serve", "env": {"A": SECRET}}});
    a.check(Op::AppApply, "shop", &body.to_string()).await;
    commit_version(repository.path(), "2");
    let hook = a.get("apps/shop/webhook").await;
    a.check_request(Op::AppPush, push_request(&hook)).await;
    a.check(Op::AppDeployStart, "blog", &body.to_string()).await;
    a.finish().await
}
