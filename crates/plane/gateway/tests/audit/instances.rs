//! Audit scenarios for sandboxes, workloads and stacks.
//!
//! Starting a command or opening a channel is audited. The traffic that follows is not.

use prism_api::Op;
use serde_json::json;

use super::auditor::{Auditor, SECRET, id_of};
use crate::harness::Request;
use crate::workloads::stacks::commit;

const EXEC: &str = r#"{"id": "e", "argv": ["cat", "hunter2"], "env": {"PASSWORD": "hunter2"}}"#;
const SIGNAL: &str = r#"{"signal": "TERM"}"#;
const SIZE: &str = r#"{"rows": 24, "columns": 80}"#;

pub async fn sandbox_lifecycle() -> Vec<Op> {
    let a = Auditor::start().await;
    let id = id_of(a.audited(Op::SandboxCreate, "", r#"{"name": "b"}"#).await);
    a.audited(Op::SandboxTimeout, "b", r#"{"timeout": "2h"}"#)
        .await;
    a.audited(Op::SandboxUpdate, "b", r#"{"pause_retention": "2h"}"#)
        .await;
    for (op, paused) in [(Op::SandboxPause, true), (Op::SandboxResume, false)] {
        a.server.report_paused(id.parse().unwrap(), paused).await;
        a.audited(op, "b", "").await;
    }
    let snapshot = id_of(a.audited(Op::SnapshotCreate, "b", "").await);
    a.audited(Op::SnapshotDelete, &snapshot, "").await;
    a.audited(Op::SandboxFork, &id, "").await;
    a.audited(Op::SandboxStop, &id, "").await;
    a.audited(Op::SandboxStart, &id, "").await;
    a.audited(Op::SandboxDelete, &id, "").await;
    a.finish().await
}

pub async fn sandbox_io() -> Vec<Op> {
    let a = Auditor::start().await;
    a.audited(Op::SandboxCreate, "", r#"{"name": "b"}"#).await;
    a.audited(Op::ExecStart, "b", EXEC).await;
    a.unaudited(Op::ExecInput, "b e", SECRET).await;
    a.unaudited(Op::ExecResize, "b e", SIZE).await;
    a.audited(Op::ExecSignal, "b e", SIGNAL).await;
    a.audited(Op::ExecStart, "b", r#"{"id": "f", "argv": ["cat"]}"#)
        .await;
    a.audited(Op::SandboxSignal, "b", SIGNAL).await;
    a.audited(Op::FilePut, "b?path=/work/f", SECRET).await;
    a.audited(Op::FileDelete, "b?path=/work/f", "").await;
    let empty_tar = "\0".repeat(1024);
    a.audited(Op::ArchivePut, "b?path=/work", &empty_tar).await;
    a.audited(Op::ChannelOpen, "b", r#"{"connect": 80}"#).await;
    a.unaudited(Op::ChannelWrite, "b 1", SECRET).await;
    a.unaudited(Op::ChannelClose, "b 1", "").await;
    a.finish().await
}

pub async fn workloads() -> Vec<Op> {
    let a = Auditor::start().await;
    let spec = r#"{"workload": "w", "command": ["x"], "env": {"PASSWORD": "hunter2"}}"#;
    a.unaudited(Op::WorkloadPlan, "w", spec).await;
    assert_eq!(a.get("workloads").await["items"], json!([]));
    a.audited(Op::WorkloadApply, "w", spec).await;
    a.get("workloads/w?wait=20s").await;
    a.audited(Op::WorkloadExecStart, "w", EXEC).await;
    a.unaudited(Op::WorkloadExecInput, "w e", SECRET).await;
    a.unaudited(Op::WorkloadExecResize, "w e", SIZE).await;
    a.audited(Op::WorkloadExecSignal, "w e", SIGNAL).await;
    a.audited(Op::WorkloadConsoleOpen, "w", "").await;
    a.unaudited(Op::WorkloadConsoleWrite, "w 1", SECRET).await;
    a.unaudited(Op::WorkloadConsoleClose, "w 1", "").await;
    a.audited(Op::WorkloadSnapshotCreate, "w clean", "").await;
    a.audited(Op::WorkloadSnapshotRestore, "w clean", "").await;
    a.audited(Op::WorkloadSnapshotDelete, "w clean", "").await;
    a.audited(Op::WorkloadScale, "w", r#"{"replicas": 2}"#)
        .await;
    a.audited(Op::WorkloadStop, "w", "").await;
    a.audited(Op::WorkloadStart, "w", "").await;
    a.audited(Op::WorkloadRestart, "w", "").await;
    a.audited(Op::WorkloadRollback, "w", r#"{"revision": 1}"#)
        .await;
    a.audited(Op::WorkloadDelete, "w", "").await;
    a.finish().await
}

pub async fn stacks() -> Vec<Op> {
    let a = Auditor::start().await;
    let repository = tempfile::tempdir().unwrap();
    commit(repository.path(), "");
    let source = json!({"git": {"url": repository.path()}}).to_string();
    a.unaudited(Op::StackBinds, "shop", &source).await;
    a.unaudited(Op::StackPlan, "shop", &source).await;
    assert_eq!(a.get("stacks").await["items"], json!([]));
    a.audited(Op::StackApply, "shop", &source).await;
    commit(repository.path(), "environment: [A=hunter2]");
    a.audited(Op::StackRedeploy, "shop", "").await;
    commit(repository.path(), "environment: [B=hunter2]");
    let hook = a.get("stacks/shop/webhook").await;
    let [path, secret] = ["path", "secret"].map(|field| hook[field].as_str().unwrap());
    let push = Request::post(path, r#"{"ref": "refs/heads/main"}"#)
        .header("x-gitlab-event", "Push Hook")
        .header("x-gitlab-token", secret);
    a.send_audited(Op::StackPush, push).await;
    a.assert_not_logged(secret).await;
    a.audited(Op::StackDelete, "shop", "").await;
    a.finish().await
}
