//! Routes for sweeps.

use prism_types::Noun;

use crate::route::{ParamKind, Payload};
use crate::row::{
    CURSOR, FIT, INTO, LIMIT, LIST_JOBS, TASK_STATE, WAIT, WITHIN, delete, get, param, post,
};
use crate::{
    BeamSummary, CountedPage, JobView, Page, Role, SweepAnalysis, SweepSummary, SweepView, Untyped,
};

declare_routes! {
    /// Delete a finished job or sweep with its results and logs
    SweepRemove() -> JobView = delete("/api/v1/sweeps/{id}", Noun::Sweeps);

    /// Submit a sweep
    SweepSubmit(Untyped) -> SweepView = post("/api/v1/sweeps", Noun::Sweeps)
        .query(&[FIT, INTO, param("summary", ParamKind::Flag, "Omit the beams")])
        .large()
        .takes(Payload::Spec("sweep"))
        .created()
        .needs_disk()
        .namespace_in_body();

    /// List sweeps, newest first
    SweepList() -> CountedPage<SweepSummary> = get("/api/v1/sweeps", Noun::Sweeps)
        .query(LIST_JOBS);

    /// Get a sweep and its beams by ID, or the newest sweep with a name
    SweepGet() -> SweepView = get("/api/v1/sweeps/{id}", Noun::Sweeps)
        .query(&[
            WITHIN,
            WAIT,
            param("summary", ParamKind::Flag, "Omit the beams"),
        ]);

    /// Get a sweep's finished beams as a table
    SweepResults() -> Vec<crate::BeamView> = get("/api/v1/sweeps/{id}/results", Noun::Sweeps)
        .query(&[
            WITHIN,
            param(
                "format",
                ParamKind::Choice(&["json", "csv"]),
                "Response format. Default: `json`",
            ),
        ])
        .or(Payload::Text("text/csv"));

    /// List a sweep's beams, best first
    SweepBeams() -> Page<BeamSummary> = get("/api/v1/sweeps/{id}/beams", Noun::Sweeps)
        .query(&[
            WITHIN,
            LIMIT,
            CURSOR,
            TASK_STATE,
            param(
                "sort",
                ParamKind::Text,
                "`objective` (the default), `index`, `runner`, `time`, `point.NAME` or `result.FIELD`",
            ),
            param(
                "order",
                ParamKind::Choice(&["asc", "desc"]),
                "Default: best first for the objective, otherwise `asc`",
            ),
        ]);

    /// Get a sweep's objective values and training curves, thinned for charts
    SweepAnalysis() -> SweepAnalysis = get("/api/v1/sweeps/{id}/analysis", Noun::Sweeps)
        .query(&[
            WITHIN,
            param(
                "samples",
                ParamKind::Integer(5000),
                "Number of beams to thin to. Default: 100 to 500, fewer with more parameters",
            ),
            param(
                "best_percent",
                ParamKind::Integer(100),
                "Only this percentage of the ranked beams, starting with the best",
            ),
            param(
                "beam",
                ParamKind::Integer(u32::MAX as u64),
                "Include the curve of the beam with this index",
            ),
            param(
                "curve_wait",
                ParamKind::Duration(30),
                "How long to wait for output before returning partial curves. Default: `250ms`",
            ),
        ]);

    /// Cancel a sweep
    SweepCancel() -> SweepView = post("/api/v1/sweeps/{id}/cancel", Noun::Sweeps);

    /// Add the new points of the given spec to a sweep, keeping existing results
    SweepExtend(Untyped) -> SweepView = post("/api/v1/sweeps/{id}/extend", Noun::Sweeps)
        .query(&[
            WITHIN,
            param(
                "points",
                ParamKind::Integer(100_000),
                "Number of points to add with the sweep's existing search, instead of sending a body",
            ),
            param(
                "exact",
                ParamKind::Flag,
                "Require the body to include all existing points, and rerun beams that did not complete",
            ),
        ])
        .large()
        .takes(Payload::Spec("sweep"))
        .optional()
        .needs_disk();

    /// Stop a sweep's beams, keep their results so far and run the aggregate
    SweepFinish() -> SweepView = post("/api/v1/sweeps/{id}/finish", Noun::Sweeps);

    /// Change an active sweep's concurrency, time limit or priority
    SweepUpdate() -> SweepView = post("/api/v1/sweeps/{id}/update", Noun::Sweeps)
        .query(super::jobs::UPDATE);

    /// Pause scheduling; running tasks continue
    SweepPause() -> SweepView = post("/api/v1/sweeps/{id}/pause", Noun::Sweeps);

    /// Resume scheduling after a pause
    SweepResume() -> SweepView = post("/api/v1/sweeps/{id}/resume", Noun::Sweeps);

    /// Get a request body that resubmits the sweep, including all files
    SweepSubmissionGet() -> Untyped = get("/api/v1/sweeps/{id}/submission", Noun::Sweeps)
        .role(Role::Submitter)
        .answers(Payload::Spec("sweep"));
}
