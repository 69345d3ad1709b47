//! The rows about sweeps.

use prism_types::Noun;

use crate::route::{Method, Op, ParamKind, Payload, Route, json};
use crate::row::{FIT, INTO, LIST_JOBS, WAIT, WITHIN, get, param, post, row};
use crate::{JobView, Page, Role, SweepSummary, SweepView};

pub(super) const ROUTES: &[Route] = &[
    row(
        Method::Delete,
        Op::SweepRemove,
        "/api/v1/sweeps/{id}",
        Noun::Sweeps,
        "remove one that is over, with its results and output",
    )
    .answers(json::<JobView>()),
    post(
        Op::SweepSubmit,
        "/api/v1/sweeps",
        Noun::Sweeps,
        "submit a sweep",
    )
    .query(&[FIT, INTO])
    .large()
    .takes(Payload::Spec("sweep"))
    .created()
    .answers(json::<SweepView>()),
    get(
        Op::SweepList,
        "/api/v1/sweeps",
        Noun::Sweeps,
        "sweeps, newest first",
    )
    .query(LIST_JOBS)
    .answers(json::<Page<SweepSummary>>()),
    get(
        Op::SweepGet,
        "/api/v1/sweeps/{id}",
        Noun::Sweeps,
        "a sweep with all its beams, by id, or the newest of a name",
    )
    .query(&[
        WITHIN,
        WAIT,
        param("summary", ParamKind::Flag, "without its beams"),
    ])
    .answers(json::<SweepView>()),
    get(
        Op::SweepResults,
        "/api/v1/sweeps/{id}/results",
        Noun::Sweeps,
        "its finished beams as a table",
    )
    .query(&[
        WITHIN,
        param(
            "format",
            ParamKind::Choice(&["json", "csv"]),
            "JSON unless said",
        ),
    ])
    .answers(json::<Vec<crate::BeamView>>())
    .or(Payload::Text("text/csv")),
    post(
        Op::SweepCancel,
        "/api/v1/sweeps/{id}/cancel",
        Noun::Sweeps,
        "end it",
    )
    .answers(json::<SweepView>()),
    post(
        Op::SweepExtend,
        "/api/v1/sweeps/{id}/extend",
        Noun::Sweeps,
        "add the points that it lacks of the sweep in the body; what it has computed stays",
    )
    .query(&[
        WITHIN,
        param(
            "points",
            ParamKind::Integer(100_000),
            "so many more of its own search, in place of a body",
        ),
        param(
            "exact",
            ParamKind::Flag,
            "refuse unless the body has all its points, and run again what did not complete",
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
        "end its beams now, with what they have reached, and run its aggregate",
    )
    .answers(json::<SweepView>()),
    post(
        Op::SweepPause,
        "/api/v1/sweeps/{id}/pause",
        Noun::Sweeps,
        "place nothing new of it; what runs goes on",
    )
    .answers(json::<SweepView>()),
    post(
        Op::SweepResume,
        "/api/v1/sweeps/{id}/resume",
        Noun::Sweeps,
        "go on after a pause",
    )
    .answers(json::<SweepView>()),
    get(
        Op::SweepSubmissionGet,
        "/api/v1/sweeps/{id}/submission",
        Noun::Sweeps,
        "the body that submits a sweep again, with all its files",
    )
    .role(Role::Submitter)
    .answers(Payload::Spec("sweep")),
];
