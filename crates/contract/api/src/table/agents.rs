//! Routes that manage agents. The `/` in a sub-agent's name is written `%2F`.

use prism_types::{Noun, Verb};

use crate::agent::{AgentApplied, AgentStateView, AgentView, ResumeBody, StepView};
use crate::route::{Method, Op, ParamKind, Payload, Route, json};
use crate::row::{
    ACCESS_TOKEN, CURSOR, FIT, FOLLOW, INTO, LABEL, LAST_EVENT, LIMIT, NAMESPACE, OFFSET, ORDER,
    OUTPUT_FORMAT, OWNER, STREAM, TAIL_BYTES, WITHIN, get, param, post, row,
};
use crate::{Page, Role};

pub(super) const ROUTES: &[Route] = &[
    get(
        Op::AgentList,
        "/api/v1/agents",
        Noun::Agents,
        "List agents, newest first",
    )
    .query(&[
        LIMIT,
        CURSOR,
        LABEL,
        NAMESPACE,
        OWNER,
        ORDER,
        param(
            "search",
            ParamKind::Text,
            "Filter by part of the name, or by ID",
        ),
        param(
            "parent",
            ParamKind::Text,
            "Only the direct sub-agents of this agent",
        ),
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
    ])
    .answers(json::<Page<AgentView>>()),
    row(
        Method::Put,
        Op::AgentPut,
        "/api/v1/agents/{name}",
        Noun::Agents,
        "Start an agent, or attach to one with the same spec",
    )
    .verb(Verb::Create)
    .query(&[FIT, INTO])
    .takes(Payload::Spec("agent"))
    .large()
    .answers(json::<AgentApplied>()),
    get(
        Op::AgentGet,
        "/api/v1/agents/{name}",
        Noun::Agents,
        "Get an agent by name or ID",
    )
    .query(&[
        WITHIN,
        param(
            "wait",
            ParamKind::Duration(600),
            "Wait up to this long for the agent to finish, pause or park",
        ),
    ])
    .answers(json::<AgentView>()),
    row(
        Method::Delete,
        Op::AgentDelete,
        "/api/v1/agents/{name}",
        Noun::Agents,
        "Cancel an agent and its sub-agents, and then delete them",
    ),
    post(
        Op::AgentPause,
        "/api/v1/agents/{name}/pause",
        Noun::Agents,
        "Pause an agent with its sub-agents and jobs",
    )
    .answers(json::<AgentView>()),
    post(
        Op::AgentResume,
        "/api/v1/agents/{name}/resume",
        Noun::Agents,
        "Resume a paused, parked or failed agent",
    )
    .takes(json::<ResumeBody>())
    .optional()
    .large()
    .answers(json::<AgentView>()),
    post(
        Op::AgentCancel,
        "/api/v1/agents/{name}/cancel",
        Noun::Agents,
        "Cancel an agent with its sub-agents and jobs",
    )
    .answers(json::<AgentView>()),
    post(
        Op::AgentUpgrade,
        "/api/v1/agents/{name}/upgrade",
        Noun::Agents,
        "Replace an agent's program, keeping its journal and directory",
    )
    .query(&[FIT, WITHIN])
    .takes(Payload::Spec("agent"))
    .large()
    .answers(json::<AgentView>()),
    get(
        Op::AgentSteps,
        "/api/v1/agents/{name}/steps",
        Noun::Agents,
        "List the steps of an agent, oldest first, without large results",
    )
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
    ])
    .answers(json::<Page<StepView>>()),
    get(
        Op::AgentStateGet,
        "/api/v1/agents/{name}/state",
        Noun::Agents,
        "Get an agent's stashes and the list of its committed files",
    )
    .answers(json::<AgentStateView>()),
    get(
        Op::AgentFileGet,
        "/api/v1/agents/{name}/files",
        Noun::Agents,
        "Download a file from an agent's committed directory",
    )
    .role(Role::Submitter)
    .query(&[
        WITHIN,
        param("path", ParamKind::Text, "Path relative to the directory"),
        param(
            "version",
            ParamKind::Text,
            "Fail with 409 unless the directory still has this version",
        ),
    ])
    .answers(Payload::Raw),
    get(
        Op::AgentLogs,
        "/api/v1/agents/{name}/logs",
        Noun::Agents,
        "Get the output of an agent",
    )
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
    .answers(Payload::Raw),
    get(
        Op::AgentStreamGet,
        "/api/v1/agents/{name}/stream",
        Noun::Agents,
        "Get the text that a step has streamed",
    )
    .query(&[
        WITHIN,
        param("step", ParamKind::Text, "Step name"),
        param(
            "attempt",
            ParamKind::Integer(u32::MAX as u64),
            "Attempt number. Default: the latest",
        ),
        param("partial", ParamKind::Flag, "Also return the text of an attempt that ended early, instead of 409. See `X-Stream-State`"),
        OFFSET,
        FOLLOW,
    ])
    .answers(Payload::Raw),
];
