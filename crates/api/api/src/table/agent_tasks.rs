//! Routes for the callers of an agent type that is served over A2A. Each sees only its own tasks.

use prism_types::Noun;

use crate::agent::{
    AgentTaskAnswer, AgentTaskBody, AgentTaskPage, AgentTaskView, AgentTypeCard, CallerTokenBody,
    CancelTurnBody, FeedEvent, TurnCancelled,
};
use crate::route::{ParamKind, events};
use crate::row::{CURSOR, WITHIN, delete, get, param, post};
use crate::{TokenCreated, Untyped};

declare_routes! {
    /// Get the description and methods of an agent type that is served over A2A
    AgentTypeCardGet() -> AgentTypeCard = get("/api/v1/agent-types/{name}/card", Noun::Agents)
        .open();

    /// Send a message to one of your contexts, and return its task
    AgentTaskCreate(AgentTaskBody) -> AgentTaskView =
        post("/api/v1/agent-types/{name}/tasks", Noun::Agents)
        .large();

    /// List your tasks, with the latest change first
    AgentTaskList() -> AgentTaskPage = get("/api/v1/agent-types/{name}/tasks", Noun::Agents)
        .query(&[
            WITHIN,
            param("limit", ParamKind::PageSize(100), "Page size, up to 100. Default: 100"),
            CURSOR,
            param("context", ParamKind::Text, "Only the tasks of this context"),
            param(
                "state",
                ParamKind::Choices(&[
                    "QUEUED",
                    "WORKING",
                    "INPUT_REQUIRED",
                    "COMPLETED",
                    "FAILED",
                    "CANCELLED",
                ]),
                "Filter by state",
            ),
            param("updated_after", ParamKind::Time, "Only tasks that entered their state at or after this time"),
        ]);

    /// Get one of your tasks
    AgentTaskGet() -> AgentTaskView = get("/api/v1/agent-types/{name}/tasks/{id}", Noun::Agents)
        .query(&[
            WITHIN,
            param("wait", ParamKind::Duration(600), "Wait up to this long for the task to finish or to need an approval"),
            param("until_blocked", ParamKind::Flag, "Also end the wait when the agent parks, pauses or fails, or an earlier task needs input"),
        ]);

    /// Follow one of your tasks until it finishes: `task` events have its view, and `text` and `reset` events its streamed text
    AgentTaskFeed() -> Untyped = get("/api/v1/agent-types/{name}/tasks/{id}/feed", Noun::Agents)
        .answers(events::<FeedEvent>());

    /// Cancel one of your tasks, and wait up to 40 seconds for its work to stop; fails with 409 if it has completed or failed
    AgentTaskCancel() -> AgentTaskView =
        post("/api/v1/agent-types/{name}/tasks/{id}/cancel", Noun::Agents)
        .long_poll();

    /// Answer an approval of one of your tasks; fails with 409 if it has none
    AgentTaskApprove(AgentTaskAnswer) -> AgentTaskView =
        post("/api/v1/agent-types/{name}/tasks/{id}/answers", Noun::Agents);

    /// Create a token that can only use the tasks of one caller of this type
    CallerTokenCreate(CallerTokenBody) -> TokenCreated =
        post("/api/v1/agent-types/{name}/tokens", Noun::Agents)
        .needs_disk();

    /// Revoke the caller tokens of an agent type
    CallerTokenRevoke() = delete("/api/v1/agent-types/{name}/tokens", Noun::Agents)
        .query(&[
            WITHIN,
            param("caller", ParamKind::Text, "Revoke only the tokens of this caller"),
            param("id", ParamKind::Text, "Revoke only the token with this ID"),
        ]);

    /// Cancel one turn, or the queued message that would start it. The agent serves its next message
    AgentTurnCancel(CancelTurnBody) -> TurnCancelled =
        post("/api/v1/agents/{name}/turns/cancel", Noun::Agents)
        .optional();
}
