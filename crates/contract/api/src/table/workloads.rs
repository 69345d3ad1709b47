//! Routes for workloads.

use prism_types::Noun;

use crate::route::{Method, Op, ParamKind, Payload, Route, json};
use crate::row::{
    ACCESS_TOKEN, CREATED_AFTER, CREATED_BEFORE, CURSOR, FIT, FOLLOW, INTO, LABEL, LAST_EVENT,
    LIMIT, NAMESPACE, OFFSET, ORDER, OUTPUT_FORMAT, OWNER, STREAM, WITHIN, get, param, row,
};
use crate::{ExplainView, Page, WorkloadApplied, WorkloadView};

const ONE: &str = "/api/v1/workloads/{name}";

pub(super) const ROUTES: &[Route] = &[
    get(
        Op::WorkloadList,
        "/api/v1/workloads",
        Noun::Workloads,
        "List workloads, newest first",
    )
    .query(&[
        LIMIT,
        CURSOR,
        LABEL,
        NAMESPACE,
        OWNER,
        ORDER,
        CREATED_AFTER,
        CREATED_BEFORE,
        param("name", ParamKind::Text, "Filter by name"),
        param(
            "state",
            ParamKind::Choices(&[
                "PENDING", "STARTING", "UPDATING", "RUNNING", "DEGRADED", "STOPPED", "FAILED",
                "DELETING",
            ]),
            "Filter by state",
        ),
    ])
    .answers(json::<Page<WorkloadView>>()),
    row(
        Method::Put,
        Op::WorkloadApply,
        ONE,
        Noun::Workloads,
        "Create or update a workload without waiting; creating also needs the verb `create`",
    )
    .query(&[FIT, INTO])
    .takes(Payload::Spec("workload"))
    .answers(json::<WorkloadApplied>()),
    get(
        Op::WorkloadGet,
        ONE,
        Noun::Workloads,
        "Get a workload by name or ID",
    )
    .query(&[
        WITHIN,
        param(
            "wait",
            ParamKind::Duration(600),
            "Wait up to this long until it is running, degraded, stopped, failed or removed",
        ),
    ])
    .answers(json::<WorkloadView>()),
    row(
        Method::Delete,
        Op::WorkloadDelete,
        ONE,
        Noun::Workloads,
        "Start deleting a workload with its instances and logs",
    )
    .answers(json::<WorkloadView>()),
    get(
        Op::WorkloadLogs,
        "/api/v1/workloads/{name}/logs",
        Noun::Workloads,
        "Get the output of one instance of a workload, across its restarts",
    )
    .query(&[
        WITHIN,
        param(
            "instance",
            ParamKind::Text,
            "Instance ID, or a slot number for that slot's newest instance. Default: 0",
        ),
        STREAM,
        OFFSET,
        FOLLOW,
        OUTPUT_FORMAT,
        LAST_EVENT,
        ACCESS_TOKEN,
    ])
    .answers(Payload::Raw),
    get(
        Op::WorkloadExplain,
        "/api/v1/workloads/{name}/explain",
        Noun::Workloads,
        "Explain the state of a workload",
    )
    .answers(json::<ExplainView>()),
];
