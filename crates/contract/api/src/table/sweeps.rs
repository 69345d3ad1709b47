//! Routes for sweeps.

use prism_types::Noun;

use crate::route::{Method, Op, ParamKind, Payload, Route, json};
use crate::row::{
    CURSOR, FIT, INTO, LIMIT, LIST_JOBS, TASK_STATE, WAIT, WITHIN, get, param, post, row,
};
use crate::{
    BeamSummary, CountedPage, JobView, Page, Role, SweepAnalysis, SweepSummary, SweepView,
};

pub(super) const ROUTES: &[Route] = &[
    row(
        Method::Delete,
        Op::SweepRemove,
        "/api/v1/sweeps/{id}",
        Noun::Sweeps,
        "Delete a finished job or sweep with its results and logs",
    )
    .answers(json::<JobView>()),
    post(
        Op::SweepSubmit,
        "/api/v1/sweeps",
        Noun::Sweeps,
        "Submit a sweep",
    )
    .query(&[FIT, INTO, param("summary", ParamKind::Flag, "Omit the beams")])
    .large()
    .takes(Payload::Spec("sweep"))
    .created()
    .answers(json::<SweepView>()),
    get(
        Op::SweepList,
        "/api/v1/sweeps",
        Noun::Sweeps,
        "List sweeps, newest first",
    )
    .query(LIST_JOBS)
    .answers(json::<CountedPage<SweepSummary>>()),
    get(
        Op::SweepGet,
        "/api/v1/sweeps/{id}",
        Noun::Sweeps,
        "Get a sweep and its beams by ID, or the newest sweep with a name",
    )
    .query(&[
        WITHIN,
        WAIT,
        param("summary", ParamKind::Flag, "Omit the beams"),
    ])
    .answers(json::<SweepView>()),
    get(
        Op::SweepResults,
        "/api/v1/sweeps/{id}/results",
        Noun::Sweeps,
        "Get a sweep's finished beams as a table",
    )
    .query(&[
        WITHIN,
        param(
            "format",
            ParamKind::Choice(&["json", "csv"]),
            "Response format. Default: `json`",
        ),
    ])
    .answers(json::<Vec<crate::BeamView>>())
    .or(Payload::Text("text/csv")),
    get(
        Op::SweepBeams,
        "/api/v1/sweeps/{id}/beams",
        Noun::Sweeps,
        "List a sweep's beams, best first",
    )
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
    ])
    .answers(json::<Page<BeamSummary>>()),
    get(
        Op::SweepAnalysis,
        "/api/v1/sweeps/{id}/analysis",
        Noun::Sweeps,
        "Get a sweep's objective values and training curves, thinned for charts",
    )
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
    ])
    .answers(json::<SweepAnalysis>()),
    post(
        Op::SweepCancel,
        "/api/v1/sweeps/{id}/cancel",
        Noun::Sweeps,
        "Cancel a sweep",
    )
    .answers(json::<SweepView>()),
    post(
        Op::SweepExtend,
        "/api/v1/sweeps/{id}/extend",
        Noun::Sweeps,
        "Add the new points of the given spec to a sweep, keeping existing results",
    )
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
    .answers(json::<SweepView>()),
    post(
        Op::SweepFinish,
        "/api/v1/sweeps/{id}/finish",
        Noun::Sweeps,
        "Stop a sweep's beams, keep their results so far and run the aggregate",
    )
    .answers(json::<SweepView>()),
    post(
        Op::SweepPause,
        "/api/v1/sweeps/{id}/pause",
        Noun::Sweeps,
        "Pause scheduling; running tasks continue",
    )
    .answers(json::<SweepView>()),
    post(
        Op::SweepResume,
        "/api/v1/sweeps/{id}/resume",
        Noun::Sweeps,
        "Resume scheduling after a pause",
    )
    .answers(json::<SweepView>()),
    get(
        Op::SweepSubmissionGet,
        "/api/v1/sweeps/{id}/submission",
        Noun::Sweeps,
        "Get a request body that resubmits the sweep, including all files",
    )
    .role(Role::Submitter)
    .answers(Payload::Spec("sweep")),
];
