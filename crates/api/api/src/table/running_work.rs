//! Routes for execs and channels in workloads, agents and tasks. Each kind has its own paths,
//! because a token's scope names resource types.

use prism_types::{Noun, Verb};

use super::workload_instances::INSTANCE;
use crate::route::{Param, ParamKind, lines};
use crate::row::{
    EXEC_EOF, EXEC_RESENT, EXEC_STREAM, STDERR_OFFSET, STDOUT_OFFSET, WAIT, WITHIN, delete, get,
    param, post,
};
use crate::{
    ChannelOpen, ChannelTaken, ChannelView, ExecBody, ExecEvent, ExecView, Replay, Role,
    SignalBody, TtySize, Untyped,
};

const RUN: Param = param(
    "instance",
    ParamKind::Text,
    "Instance ID of the agent's run. Default: the current run",
);
const TASK: Param = param(
    "task",
    ParamKind::Integer(u32::MAX as u64),
    "Task index. Default: 0",
);
const ATTEMPT: Param = param(
    "attempt",
    ParamKind::Positive,
    "Fail unless this is the task's latest attempt",
);
const EOF: Param = param("eof", ParamKind::Flag, "End the stream after this write");

declare_routes! {
    /// Start a workload that has scaled to zero, as a request to it would
    WorkloadWake() = post("/api/v1/workloads/{name}/wake", Noun::Workloads)
        .replay(Replay::Cached)
        .unaudited();

    /// Open a byte stream to a port or to files in an instance
    WorkloadChannelOpen(ChannelOpen) -> ChannelView =
        post("/api/v1/workloads/{name}/channels", Noun::Workloads)
        .query(&[WITHIN, INSTANCE])
        .replay(Replay::CachedCancellable);

    /// Read from a channel to an instance
    WorkloadChannelRead() -> Untyped =
        get("/api/v1/workloads/{name}/channels/{channel}", Noun::Workloads)
        .query(&[WITHIN, INSTANCE])
        .role(Role::Submitter);

    /// Write to a channel to an instance
    WorkloadChannelWrite(Untyped) -> ChannelTaken =
        post("/api/v1/workloads/{name}/channels/{channel}", Noun::Workloads)
        .query(&[WITHIN, INSTANCE, EOF])
        .stream_input()
        .unlogged();

    /// Close a channel to an instance and report any error
    WorkloadChannelClose() =
        delete("/api/v1/workloads/{name}/channels/{channel}", Noun::Workloads)
        .query(&[WITHIN, INSTANCE])
        .verb(Verb::Change)
        .replay(Replay::CachedCancellable)
        .unaudited();

    /// Run a command in an agent
    AgentExecStart(ExecBody) -> ExecView =
        post("/api/v1/agents/{name}/exec", Noun::Agents)
        .query(&[WITHIN, RUN, EXEC_STREAM])
        .or(lines::<ExecEvent>());

    /// Get an exec in an agent
    AgentExecGet() -> ExecView =
        get("/api/v1/agents/{name}/execs/{exec}", Noun::Agents)
        .query(&[WITHIN, RUN, WAIT])
        .role(Role::Submitter);

    /// Stream the output and exit status of an exec in an agent
    AgentExecEvents() -> Untyped =
        get("/api/v1/agents/{name}/execs/{exec}/events", Noun::Agents)
        .query(&[WITHIN, RUN, STDOUT_OFFSET, STDERR_OFFSET])
        .role(Role::Submitter)
        .answers(lines::<ExecEvent>());

    /// Write to the standard input of an exec in an agent
    AgentExecInput(Untyped) =
        post("/api/v1/agents/{name}/execs/{exec}/input", Noun::Agents)
        .query(&[WITHIN, RUN, EXEC_EOF, EXEC_RESENT])
        .stream_input();

    /// Send a signal to an exec in an agent
    AgentExecSignal(SignalBody) =
        post("/api/v1/agents/{name}/execs/{exec}/signal", Noun::Agents)
        .query(&[WITHIN, RUN])
        .replay(Replay::Cached)
        .no_failover();

    /// Resize the terminal of an exec in an agent
    AgentExecResize(TtySize) =
        post("/api/v1/agents/{name}/execs/{exec}/resize", Noun::Agents)
        .query(&[WITHIN, RUN])
        .replay(Replay::Cached)
        .unaudited();

    /// Open a byte stream to a port or to files in an agent
    AgentChannelOpen(ChannelOpen) -> ChannelView =
        post("/api/v1/agents/{name}/channels", Noun::Agents)
        .query(&[WITHIN, RUN])
        .replay(Replay::CachedCancellable);

    /// Read from a channel to an agent
    AgentChannelRead() -> Untyped =
        get("/api/v1/agents/{name}/channels/{channel}", Noun::Agents)
        .query(&[WITHIN, RUN])
        .role(Role::Submitter);

    /// Write to a channel to an agent
    AgentChannelWrite(Untyped) -> ChannelTaken =
        post("/api/v1/agents/{name}/channels/{channel}", Noun::Agents)
        .query(&[WITHIN, RUN, EOF])
        .stream_input()
        .unlogged();

    /// Close a channel to an agent and report any error
    AgentChannelClose() =
        delete("/api/v1/agents/{name}/channels/{channel}", Noun::Agents)
        .query(&[WITHIN, RUN])
        .verb(Verb::Change)
        .replay(Replay::CachedCancellable)
        .unaudited();

    /// Run a command in a task
    TaskExecStart(ExecBody) -> ExecView =
        post("/api/v1/jobs/{id}/exec", Noun::Jobs)
        .query(&[WITHIN, TASK, ATTEMPT, EXEC_STREAM])
        .or(lines::<ExecEvent>());

    /// Get an exec in a task
    TaskExecGet() -> ExecView =
        get("/api/v1/jobs/{id}/execs/{exec}", Noun::Jobs)
        .query(&[WITHIN, TASK, ATTEMPT, WAIT])
        .role(Role::Submitter);

    /// Stream the output and exit status of an exec in a task
    TaskExecEvents() -> Untyped =
        get("/api/v1/jobs/{id}/execs/{exec}/events", Noun::Jobs)
        .query(&[WITHIN, TASK, ATTEMPT, STDOUT_OFFSET, STDERR_OFFSET])
        .role(Role::Submitter)
        .answers(lines::<ExecEvent>());

    /// Write to the standard input of an exec in a task
    TaskExecInput(Untyped) =
        post("/api/v1/jobs/{id}/execs/{exec}/input", Noun::Jobs)
        .query(&[WITHIN, TASK, ATTEMPT, EXEC_EOF, EXEC_RESENT])
        .stream_input();

    /// Send a signal to an exec in a task
    TaskExecSignal(SignalBody) =
        post("/api/v1/jobs/{id}/execs/{exec}/signal", Noun::Jobs)
        .query(&[WITHIN, TASK, ATTEMPT])
        .replay(Replay::Cached)
        .no_failover();

    /// Resize the terminal of an exec in a task
    TaskExecResize(TtySize) =
        post("/api/v1/jobs/{id}/execs/{exec}/resize", Noun::Jobs)
        .query(&[WITHIN, TASK, ATTEMPT])
        .replay(Replay::Cached)
        .unaudited();

    /// Open a byte stream to a port or to files in a task
    TaskChannelOpen(ChannelOpen) -> ChannelView =
        post("/api/v1/jobs/{id}/channels", Noun::Jobs)
        .query(&[WITHIN, TASK, ATTEMPT])
        .replay(Replay::CachedCancellable);

    /// Read from a channel to a task
    TaskChannelRead() -> Untyped =
        get("/api/v1/jobs/{id}/channels/{channel}", Noun::Jobs)
        .query(&[WITHIN, TASK, ATTEMPT])
        .role(Role::Submitter);

    /// Write to a channel to a task
    TaskChannelWrite(Untyped) -> ChannelTaken =
        post("/api/v1/jobs/{id}/channels/{channel}", Noun::Jobs)
        .query(&[WITHIN, TASK, ATTEMPT, EOF])
        .stream_input()
        .unlogged();

    /// Close a channel to a task and report any error
    TaskChannelClose() =
        delete("/api/v1/jobs/{id}/channels/{channel}", Noun::Jobs)
        .query(&[WITHIN, TASK, ATTEMPT])
        .verb(Verb::Change)
        .replay(Replay::CachedCancellable)
        .unaudited();
}
