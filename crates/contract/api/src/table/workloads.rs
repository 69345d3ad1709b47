//! Routes for workloads.

use prism_types::Noun;

use super::impact::ACCEPT_DATA_LOSS;
use crate::route::{Method, Op, Param, ParamKind, Payload, Route, json};
use crate::row::{
    CREATED_AFTER, CREATED_BEFORE, CURSOR, FIT, INTO, LABEL, LIMIT, NAMESPACE, ORDER, OWNER,
    WITHIN, get, param, post, row,
};
use crate::{
    ExplainView, Page, RevisionView, RollbackBody, ScaleBody, WorkloadApplied, WorkloadPlan,
    WorkloadView,
};

const ONE: &str = "/api/v1/workloads/{name}";
const DESIRED_STATE: Param = param(
    "state",
    ParamKind::Choice(&["running", "stopped"]),
    "Also start or stop the workload. By default, a stopped workload stays stopped",
);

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
    .query(&[FIT, INTO, DESIRED_STATE, ACCEPT_DATA_LOSS])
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
            "Wait up to this long for the rollout to end and the workload's state to settle",
        ),
        param(
            "changed_since",
            ParamKind::Text,
            "With `wait`, instead return once `change_token` differs from this value",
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
    .query(&[
        WITHIN,
        param(
            "volumes",
            ParamKind::Flag,
            "Also delete its managed volumes; needs the verb `delete` on volumes",
        ),
    ])
    .answers(json::<WorkloadView>()),
    post(
        Op::WorkloadPlan,
        "/api/v1/workloads/{name}/plan",
        Noun::Workloads,
        "Show what applying a spec would change, without applying it",
    )
    .query(&[FIT, INTO, DESIRED_STATE])
    .takes(Payload::Spec("workload"))
    .answers(json::<WorkloadPlan>()),
    get(
        Op::WorkloadRevisions,
        "/api/v1/workloads/{name}/revisions",
        Noun::Workloads,
        "List the retained revisions of a workload, newest first",
    )
    .query(&[WITHIN, LIMIT, CURSOR])
    .answers(json::<Page<RevisionView>>()),
    post(
        Op::WorkloadScale,
        "/api/v1/workloads/{name}/scale",
        Noun::Workloads,
        "Set the number of replicas",
    )
    .takes(json::<ScaleBody>())
    .answers(json::<WorkloadApplied>()),
    post(
        Op::WorkloadStop,
        "/api/v1/workloads/{name}/stop",
        Noun::Workloads,
        "Stop all instances, keeping their files and logs",
    )
    .answers(json::<WorkloadApplied>()),
    post(
        Op::WorkloadStart,
        "/api/v1/workloads/{name}/start",
        Noun::Workloads,
        "Start a stopped workload",
    )
    .answers(json::<WorkloadApplied>()),
    post(
        Op::WorkloadRestart,
        "/api/v1/workloads/{name}/restart",
        Noun::Workloads,
        "Replace all instances, with the same image digest and the current secrets",
    )
    .query(&[WITHIN, ACCEPT_DATA_LOSS])
    .answers(json::<WorkloadApplied>()),
    post(
        Op::WorkloadRollback,
        "/api/v1/workloads/{name}/rollback",
        Noun::Workloads,
        "Return to an earlier revision and its image digest",
    )
    .query(&[WITHIN, ACCEPT_DATA_LOSS])
    .takes(json::<RollbackBody>())
    .optional()
    .answers(json::<WorkloadApplied>()),
    get(
        Op::WorkloadExplain,
        "/api/v1/workloads/{name}/explain",
        Noun::Workloads,
        "Explain the state of a workload",
    )
    .answers(json::<ExplainView>()),
];
