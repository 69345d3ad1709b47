//! Routes that manage agents. The `/` in a sub-agent's name is written `%2F`.

use prism_types::{Noun, Verb};

use crate::agent::{
    AgentApplied, AgentForked, AgentStateView, AgentTokenBody, AgentView, ForkBody, ForkPlan,
    ResumeBody, StepView, TurnView,
};
use crate::route::{ParamKind, Payload};
use crate::row::{
    ACCESS_TOKEN, CURSOR, FIT, FOLLOW, INTO, LABEL, LAST_EVENT, LIMIT, NAMESPACE, OFFSET, ORDER,
    OUTPUT_FORMAT, OWNER, STREAM, TAIL_BYTES, WITHIN, delete, get, param, post, put,
};
use crate::{Page, Role, TokenCreated, Untyped};

declare_routes! {
    /// List agents, newest first
    AgentList() -> Page<AgentView> = get("/api/v1/agents", Noun::Agents)
        .query(&[
            LIMIT,
            CURSOR,
            LABEL,
            NAMESPACE,
            OWNER,
            ORDER,
            crate::row::SEARCH,
            crate::row::SCAN_LIMIT,
            param("type", ParamKind::Text, "Only the top-level agents of this type"),
            param("version", ParamKind::Integer(u32::MAX as u64), "Only agents that have this version of their type"),
            param("reason", ParamKind::Text, "Filter by the reason for the state, such as `crash_loop`"),
            param(
                "parent",
                ParamKind::Text,
                "Only the direct sub-agents of this agent",
            ),
            param("forked_from", ParamKind::Text, "Only the direct forks of this agent"),
            param(
                "state",
                ParamKind::Choices(&[
                    "PENDING",
                    "RUNNING",
                    "WAITING",
                    "PAUSED",
                    "PARKED",
                    "CANCELLING",
                    "COMPLETED",
                    "FAILED",
                    "CANCELLED",
                ]),
                "Filter by state",
            ),
        ]);

    /// Start an agent, or attach to one with the same spec
    AgentPut(Untyped) -> AgentApplied = put("/api/v1/agents/{name}", Noun::Agents)
        .verb(Verb::Create)
        .query(&[FIT, INTO])
        .takes(Payload::Spec("agent"))
        .large()
        .needs_disk();

    /// Get an agent by name or ID
    AgentGet() -> AgentView = get("/api/v1/agents/{name}", Noun::Agents)
        .query(&[
            WITHIN,
            param(
                "wait",
                ParamKind::Duration(600),
                "Wait up to this long for the agent to finish, pause or park",
            ),
        ]);

    /// Cancel an agent and its sub-agents, and then delete them
    AgentDelete() = delete("/api/v1/agents/{name}", Noun::Agents);

    /// Pause an agent with its sub-agents and jobs
    AgentPause() -> AgentView = post("/api/v1/agents/{name}/pause", Noun::Agents);

    /// Resume a paused, parked or failed agent
    AgentResume(ResumeBody) -> AgentView = post("/api/v1/agents/{name}/resume", Noun::Agents)
        .optional()
        .large();

    /// Cancel an agent with its sub-agents and jobs
    AgentCancel() -> AgentView = post("/api/v1/agents/{name}/cancel", Noun::Agents);

    /// Replace an agent's program, keeping its journal and directory
    AgentUpgrade(Untyped) -> AgentView = post("/api/v1/agents/{name}/upgrade", Noun::Agents)
        .query(&[FIT, WITHIN])
        .takes(Payload::Spec("agent"))
        .large()
        .needs_disk();

    /// Start a new agent with the state and files that an agent had after a turn
    AgentFork(ForkBody) -> AgentForked = post("/api/v1/agents/{name}/fork", Noun::Agents)
        .verb(Verb::Create)
        .query(&[FIT, WITHIN])
        .large()
        .needs_disk();

    /// List the messages and effects that a fork with `resend` would repeat
    AgentForkPlan() -> ForkPlan = get("/api/v1/agents/{name}/fork", Noun::Agents)
        .query(&[
            WITHIN,
            param("at", ParamKind::Integer(u64::MAX), "The fork starts after this turn. Default: the last finished turn"),
        ]);

    /// Create a token that is valid only for this agent
    AgentTokenCreate(AgentTokenBody) -> TokenCreated =
        post("/api/v1/agents/{name}/tokens", Noun::Agents)
        .needs_disk();

    /// Revoke an agent's tokens
    AgentTokenRevoke() = delete("/api/v1/agents/{name}/tokens", Noun::Agents)
        .query(&[WITHIN, param("id", ParamKind::Text, "Revoke only the token with this ID")]);

    /// List the steps of an agent, oldest first, without large results
    AgentSteps() -> Page<StepView> = get("/api/v1/agents/{name}/steps", Noun::Agents)
        .query(&[
            WITHIN,
            LIMIT,
            CURSOR,
            ORDER,
            param(
                "step",
                ParamKind::Text,
                "Only this step, with a result of any size",
            ),
        ]);

    /// List the finished turns of an agent, newest first
    AgentTurns() -> Page<TurnView> = get("/api/v1/agents/{name}/turns", Noun::Agents)
        .query(&[
            WITHIN,
            LIMIT,
            CURSOR,
            param("number", ParamKind::Integer(u64::MAX), "Only this turn"),
            param("message", ParamKind::Integer(u64::MAX), "Only the turn of the message with this ID"),
            param(
                "wait",
                ParamKind::Duration(600),
                "Wait up to this long for the selected turn, or until the agent finishes, pauses or parks",
            ),
        ]);

    /// Get an agent's stashes and the list of its committed files
    AgentStateGet() -> AgentStateView = get("/api/v1/agents/{name}/state", Noun::Agents);

    /// Download a file from an agent's committed directory
    AgentFileGet() -> Untyped = get("/api/v1/agents/{name}/files", Noun::Agents)
        .role(Role::Submitter)
        .query(&[
            WITHIN,
            param("path", ParamKind::Text, "Path relative to the directory").required(),
            param(
                "version",
                ParamKind::Text,
                "Fail with 409 unless the directory still has this version",
            ),
        ]);

    /// Get the output of an agent
    AgentLogs() -> Untyped = get("/api/v1/agents/{name}/logs", Noun::Agents)
        .query(&[
            WITHIN,
            param(
                "node",
                ParamKind::Text,
                "ID of the node whose runs to read. Default: the node of the last run",
            ),
            STREAM,
            OFFSET,
            TAIL_BYTES,
            FOLLOW,
            OUTPUT_FORMAT,
            LAST_EVENT,
            ACCESS_TOKEN,
        ])
        .output();

    /// Follow an agent's state, streamed text, step outcomes, turns and approvals
    AgentFeed() -> Untyped = get("/api/v1/agents/{name}/feed", Noun::Agents)
        .query(&[
            WITHIN,
            param("follow", ParamKind::Flag, "`false` closes the feed once it has caught up. Default: `true`"),
            LAST_EVENT,
            ACCESS_TOKEN,
        ])
        .answers(crate::route::events::<crate::agent::FeedEvent>());

    /// Get the text that a step has streamed
    AgentStreamGet() -> Untyped = get("/api/v1/agents/{name}/stream", Noun::Agents)
        .query(&[
            WITHIN,
            param("step", ParamKind::Text, "Step name"),
            param(
                // A step that has not begun has attempt 0.
                "attempt",
                ParamKind::Integer(i32::MAX as u64),
                "Attempt number. Default: the latest",
            ),
            param("partial", ParamKind::Flag, "Also return the text of an attempt that ended early, instead of 409. See `X-Stream-State`"),
            OFFSET,
            FOLLOW,
        ]);
}
