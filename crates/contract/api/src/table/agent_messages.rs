//! Routes for communicating with agents: messages, calls, approvals, topics and shared keys.

use prism_types::Noun;

use crate::Page;
use crate::agent::{
    ApprovalAnswer, ApprovalDecision, ApprovalView, CallBody, CallView, KeyBody, KeyView,
    MessageBody, MessageSent, PublishBody, Published,
};
use crate::route::{Method, Op, Param, ParamKind, Route, json};
use crate::row::{CURSOR, INTO, LIMIT, NAMESPACE, WITHIN, get, param, post, row};

const REPLY_WAIT: Param = param(
    "wait",
    ParamKind::Duration(600),
    "Wait up to this long for the reply",
);

pub(super) const ROUTES: &[Route] = &[
    post(
        Op::AgentSend,
        "/api/v1/agents/{name}/messages",
        Noun::Agents,
        "Send a message to an agent",
    )
    .takes(json::<MessageBody>())
    .large()
    .answers(json::<MessageSent>()),
    post(
        Op::AgentCallCreate,
        "/api/v1/agents/{name}/calls",
        Noun::Agents,
        "Call a method of an agent",
    )
    .query(&[WITHIN, REPLY_WAIT])
    .takes(json::<CallBody>())
    .large()
    .answers(json::<CallView>()),
    get(
        Op::AgentCallGet,
        "/api/v1/agents/{name}/calls/{id}",
        Noun::Agents,
        "Get a call and its reply",
    )
    .query(&[WITHIN, REPLY_WAIT])
    .answers(json::<CallView>()),
    get(
        Op::ApprovalList,
        "/api/v1/approvals",
        Noun::Agents,
        "List pending approvals",
    )
    .query(&[
        LIMIT,
        CURSOR,
        NAMESPACE,
        param(
            "agent",
            ParamKind::Text,
            "Only approvals of this agent and its descendants",
        ),
    ])
    .answers(json::<Page<ApprovalView>>()),
    post(
        Op::AgentApprove,
        "/api/v1/agents/{name}/approvals/{id}",
        Noun::Agents,
        "Approve or deny a request; a later, different answer fails with 409",
    )
    .takes(json::<ApprovalAnswer>())
    .answers(json::<ApprovalDecision>()),
    post(
        Op::TopicPublish,
        "/api/v1/topics/{name}/messages",
        Noun::Agents,
        "Send a message to the subscribers of a topic",
    )
    .query(&[INTO])
    .takes(json::<PublishBody>())
    .large()
    .answers(json::<Published>()),
    get(
        Op::SharedKeyList,
        "/api/v1/keys",
        Noun::Agents,
        "List the shared keys of a namespace by name",
    )
    .query(&[
        LIMIT,
        CURSOR,
        INTO,
        param("prefix", ParamKind::Text, "Filter by the start of the key"),
    ])
    .answers(json::<Page<KeyView>>()),
    get(
        Op::SharedKeyGet,
        "/api/v1/keys/{key}",
        Noun::Agents,
        "Get or watch a shared key",
    )
    .query(&[
        INTO,
        param(
            "after_version",
            ParamKind::Integer(u64::MAX),
            "The version that the caller has seen. A missing key then has version 0 instead of status 404",
        ),
        param(
            "wait",
            ParamKind::Duration(600),
            "Wait up to this long for the version to differ from `after_version`",
        ),
    ])
    .answers(json::<KeyView>()),
    row(
        Method::Put,
        Op::SharedKeyPut,
        "/api/v1/keys/{key}",
        Noun::Agents,
        "Set a shared key; fails with 409 if `if_version` does not match",
    )
    .query(&[INTO])
    .takes(json::<KeyBody>())
    .large()
    .answers(json::<KeyView>()),
    row(
        Method::Delete,
        Op::SharedKeyDelete,
        "/api/v1/keys/{key}",
        Noun::Agents,
        "Delete a shared key",
    )
    .query(&[
        INTO,
        param(
            "if_version",
            ParamKind::Integer(u64::MAX),
            "Fail with 409 unless the key has this version",
        ),
    ]),
];
