//! Routes for schedules.

use prism_types::Noun;

use crate::route::{Method, Op, Payload, Route, json};
use crate::row::{FIT, INTO, LIST, get, post, row};
use crate::{JobView, Page, ScheduleView};

const ONE: &str = "/api/v1/schedules/{name}";

pub(super) const ROUTES: &[Route] = &[
    get(
        Op::ScheduleList,
        "/api/v1/schedules",
        Noun::Schedules,
        "List schedules, sorted by namespace and name",
    )
    .query(LIST)
    .answers(json::<Page<ScheduleView>>()),
    row(
        Method::Put,
        Op::ScheduleApply,
        ONE,
        Noun::Schedules,
        "Create or update a schedule; also needs the right to submit its job",
    )
    .query(&[FIT, INTO])
    .large()
    .takes(Payload::Spec("schedule"))
    .answers(json::<ScheduleView>()),
    get(
        Op::ScheduleGet,
        ONE,
        Noun::Schedules,
        "Get a schedule and its recent runs",
    )
    .answers(json::<ScheduleView>()),
    post(
        Op::SchedulePause,
        "/api/v1/schedules/{name}/pause",
        Noun::Schedules,
        "Pause a schedule; active jobs continue",
    )
    .answers(json::<ScheduleView>()),
    post(
        Op::ScheduleResume,
        "/api/v1/schedules/{name}/resume",
        Noun::Schedules,
        "Resume a schedule, and take it over if its owner's token is no longer valid",
    )
    .answers(json::<ScheduleView>()),
    post(
        Op::ScheduleRun,
        "/api/v1/schedules/{name}/run",
        Noun::Schedules,
        "Submit a schedule's job now, subject to its overlap rule",
    )
    .answers(json::<JobView>()),
    row(
        Method::Delete,
        Op::ScheduleRemove,
        ONE,
        Noun::Schedules,
        "Delete a schedule; its jobs remain",
    ),
];
