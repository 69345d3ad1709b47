//! Routes for workloads.

use prism_types::Noun;

use super::impact::ACCEPT_DATA_LOSS;
use crate::route::{Param, ParamKind, Payload};
use crate::row::{
    CREATED_AFTER, CREATED_BEFORE, CURSOR, FIT, INTO, LABEL, LIMIT, NAMESPACE, ORDER, OWNER,
    WITHIN, delete, get, param, post, put,
};
use crate::{
    ExplainView, METRICS_WINDOWS, Page, RevisionView, RollbackBody, ScaleBody, Untyped,
    WorkloadApplied, WorkloadEditBody, WorkloadEditPlan, WorkloadMetrics, WorkloadPlan,
    WorkloadSource, WorkloadView,
};

const ONE: &str = "/api/v1/workloads/{name}";
const DESIRED_STATE: Param = param(
    "state",
    ParamKind::Choice(&["running", "stopped"]),
    "Also start or stop the workload. By default, a stopped workload stays stopped",
);

declare_routes! {
    /// List workloads, newest first
    WorkloadList() -> Page<WorkloadView> = get("/api/v1/workloads", Noun::Workloads)
        .query(&[
            LIMIT,
            CURSOR,
            LABEL,
            NAMESPACE,
            OWNER,
            ORDER,
            CREATED_AFTER,
            CREATED_BEFORE,
            param("name", ParamKind::Name, "Filter by name"),
            crate::row::SEARCH,
            param(
                "state",
                ParamKind::Choices(&[
                    "PENDING", "STARTING", "UPDATING", "RUNNING", "DEGRADED", "STOPPED", "FAILED",
                    "DELETING",
                ]),
                "Filter by state",
            ),
        ]);

    /// Create or update a workload without waiting; creating also needs the verb `create`
    WorkloadApply(Untyped) -> WorkloadApplied = put(ONE, Noun::Workloads)
        .query(&[FIT, INTO, DESIRED_STATE, ACCEPT_DATA_LOSS])
        .takes(Payload::Spec("workload"))
        .needs_disk()
        .etag();

    /// Get a workload by name or ID
    WorkloadGet() -> WorkloadView = get(ONE, Noun::Workloads)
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
        .etag();

    /// Start deleting a workload with its instances and logs
    WorkloadDelete() -> WorkloadView = delete(ONE, Noun::Workloads)
        .query(&[
            WITHIN,
            param(
                "volumes",
                ParamKind::Flag,
                "Also delete its managed volumes; needs the verb `delete` on volumes",
            ),
            ACCEPT_DATA_LOSS,
        ])
        .etag();

    /// Show what applying a spec would change, without applying it
    WorkloadPlan(Untyped) -> WorkloadPlan = post("/api/v1/workloads/{name}/plan", Noun::Workloads)
        .query(&[FIT, INTO, DESIRED_STATE])
        .takes(Payload::Spec("workload"))
        .unaudited()
        .needs_disk();

    /// Change single settings of a workload, an app or a stack's service; later deploys of the app or stack keep them
    WorkloadEdit(WorkloadEditBody) -> WorkloadApplied =
        post("/api/v1/workloads/{name}/edit", Noun::Workloads)
        .query(&[FIT, WITHIN, ACCEPT_DATA_LOSS])
        .needs_disk()
        .etag();

    /// Show what an edit would change, without applying it
    WorkloadEditPlan(WorkloadEditBody) -> WorkloadEditPlan =
        post("/api/v1/workloads/{name}/edit/plan", Noun::Workloads)
        .query(&[FIT, WITHIN])
        .unaudited()
        .needs_disk()
        .etag();

    /// Get a workload's app, the stored settings that its next deploy applies, and whether it can be edited
    WorkloadSourceGet() -> WorkloadSource =
        get("/api/v1/workloads/{name}/source", Noun::Workloads)
        .query(&[WITHIN]);

    /// List the retained revisions of a workload, newest first
    WorkloadRevisions() -> Page<RevisionView> =
        get("/api/v1/workloads/{name}/revisions", Noun::Workloads)
        .query(&[WITHIN, LIMIT, CURSOR]);

    /// Get a workload's CPU, memory, requests, errors and latency over time
    WorkloadMetricsGet() -> WorkloadMetrics =
        get("/api/v1/workloads/{name}/metrics", Noun::Workloads)
        .query(&[
            WITHIN,
            param("window", ParamKind::Choice(METRICS_WINDOWS), "Period to cover. Default: `24h`"),
        ]);

    /// Set the number of replicas
    WorkloadScale(ScaleBody) -> WorkloadApplied =
        post("/api/v1/workloads/{name}/scale", Noun::Workloads)
        .query(&[WITHIN, ACCEPT_DATA_LOSS])
        .etag();

    /// Stop all instances, keeping their files and logs
    WorkloadStop() -> WorkloadApplied = post("/api/v1/workloads/{name}/stop", Noun::Workloads)
        .etag();

    /// Start a stopped workload
    WorkloadStart() -> WorkloadApplied = post("/api/v1/workloads/{name}/start", Noun::Workloads)
        .etag();

    /// Replace all instances, with the same image digest and the current secrets
    WorkloadRestart() -> WorkloadApplied =
        post("/api/v1/workloads/{name}/restart", Noun::Workloads)
        .query(&[WITHIN, ACCEPT_DATA_LOSS])
        .etag();

    /// Return to an earlier revision and its image digest
    WorkloadRollback(RollbackBody) -> WorkloadApplied =
        post("/api/v1/workloads/{name}/rollback", Noun::Workloads)
        .query(&[WITHIN, ACCEPT_DATA_LOSS])
        .optional()
        .etag();

    /// Explain the state of a workload
    WorkloadExplain() -> ExplainView = get("/api/v1/workloads/{name}/explain", Noun::Workloads);
}
