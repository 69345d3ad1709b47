//! The rows about what has happened, and why.

use prism_types::Noun;

use crate::route::{Op, ParamKind, Route, events, json};
use crate::row::{
    ACCESS_TOKEN, CREATED_AFTER, CREATED_BEFORE, CURSOR, LAST_EVENT, LIMIT, NAMESPACE, ORDER, get,
    param,
};
use crate::{AuditCheck, EventView, ExplainView, Role};

pub(super) const ROUTES: &[Route] = &[
    get(
        Op::EventList,
        "/api/v1/events",
        Noun::Events,
        "what happened, oldest first",
    )
    .query(&[
        param(
            "since",
            ParamKind::Integer(u64::MAX),
            "only events after this number",
        ),
        LIMIT,
        CURSOR,
        param("subject", ParamKind::Text, "only events about this id, or about what has this name now"),
        param(
            "kind",
            ParamKind::Texts,
            "only events of this kind, such as `job.completed`, or of this family, such as `job`; `audit` for administrators",
        ),
        NAMESPACE,
        param(
            "follow",
            ParamKind::Flag,
            "server-sent events, the number as id; `Last-Event-ID` counts above `since`",
        ),
        param("names", ParamKind::Choice(&["kind", "none", "both"]), "server-sent events are named by their kind, come without a name, or once in each way; `both` for an EventSource, else `kind`"),
        ORDER, CREATED_AFTER, CREATED_BEFORE, LAST_EVENT, ACCESS_TOKEN,
    ])
    .answers(json::<crate::EventPage>())
    .or(events::<EventView>()),
    get(
        Op::EventVerify,
        "/api/v1/events/verify",
        Noun::Events,
        "look through the stored events, and whether any audit event was altered or taken out",
    )
    .role(Role::Admin)
    .everywhere()
    .answers(json::<AuditCheck>()),
    get(
        Op::Explain,
        "/api/v1/explain/{id}",
        Noun::Explain,
        "why a job, task (JOB.INDEX), sandbox or node is as it is",
    )
    .answers(json::<ExplainView>()),
];
