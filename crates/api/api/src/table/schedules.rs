//! Routes for schedules.

use prism_types::Noun;

use crate::route::Payload;
use crate::row::{FIT, INTO, LIST_SEARCH, delete, get, post, put};
use crate::{JobView, Page, ScheduleView, Untyped};

const ONE: &str = "/api/v1/schedules/{name}";

declare_routes! {
    /// List schedules, sorted by namespace and name
    ScheduleList() -> Page<ScheduleView> = get("/api/v1/schedules", Noun::Schedules)
        .query(LIST_SEARCH);

    /// Create or update a schedule; also needs the right to submit its job
    ScheduleApply(Untyped) -> ScheduleView = put(ONE, Noun::Schedules)
        .query(&[FIT, INTO])
        .large()
        .takes(Payload::Spec("schedule"))
        .needs_disk();

    /// Get a schedule and its recent runs
    ScheduleGet() -> ScheduleView = get(ONE, Noun::Schedules);

    /// Pause a schedule; active jobs continue
    SchedulePause() -> ScheduleView = post("/api/v1/schedules/{name}/pause", Noun::Schedules);

    /// Resume a schedule, and take it over if its owner's token is no longer valid
    ScheduleResume() -> ScheduleView = post("/api/v1/schedules/{name}/resume", Noun::Schedules);

    /// Submit a schedule's job now, subject to its overlap rule
    ScheduleRun() -> JobView = post("/api/v1/schedules/{name}/run", Noun::Schedules)
        .needs_disk();

    /// Delete a schedule; its jobs remain
    ScheduleRemove() = delete(ONE, Noun::Schedules);
}
