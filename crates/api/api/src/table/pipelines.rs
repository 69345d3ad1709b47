//! Routes for pipelines. Their stages run as jobs, so they need the same token scope.

use prism_types::Noun;

use crate::route::{ParamKind, Payload};
use crate::row::{
    CURSOR, FIT, INTO, JOB_STATE, LIMIT, NAMESPACE, WAIT, WITHIN, delete, get, param, post,
};
use crate::{Page, PipelineView, Untyped};

declare_routes! {
    /// Start a run of a pipeline, or return its active run if that is identical
    PipelineSubmit(Untyped) -> PipelineView = post("/api/v1/pipelines", Noun::Jobs)
        .query(&[
            FIT,
            INTO,
            param("dry_run", ParamKind::Flag, "Report which stages would run and why, and submit nothing"),
            param("ignore_cache", ParamKind::Flag, "Run every stage, even if an earlier run did its work"),
        ])
        .large()
        .takes(Payload::Spec("pipeline"))
        .created()
        .needs_disk();

    /// List the runs of pipelines, newest first
    PipelineList() -> Page<PipelineView> = get("/api/v1/pipelines", Noun::Jobs)
        .query(&[
            LIMIT,
            CURSOR,
            NAMESPACE,
            JOB_STATE,
            param("name", ParamKind::Name, "Filter by name"),
            crate::row::SEARCH,
        ]);

    /// Get a run by ID, or the newest run of a pipeline
    PipelineGet() -> PipelineView = get("/api/v1/pipelines/{id}", Noun::Jobs)
        .query(&[WITHIN, WAIT]);

    /// Cancel a run and its jobs
    PipelineCancel() -> PipelineView = post("/api/v1/pipelines/{id}/cancel", Noun::Jobs);

    /// Delete a finished run; its jobs remain
    PipelineRemove() = delete("/api/v1/pipelines/{id}", Noun::Jobs);
}
