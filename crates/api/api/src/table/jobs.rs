//! Routes for jobs.

use prism_types::Noun;

use crate::route::{Param, ParamKind, Payload, lines};
use crate::row::{
    ACCESS_TOKEN, CURSOR, FIT, FOLLOW, INDEXES, INTO, LAST_EVENT, LIMIT, LIST_JOBS, OFFSET,
    OUTPUT_FORMAT, STREAM, TAIL_BYTES, TASK_STATE, TASKS, WAIT, WITHIN, delete, get, param, post,
};
use crate::{CountedPage, JobProgress, JobView, Page, Role, TaskView, Untyped};

const FROM: Param = param(
    "from",
    ParamKind::Integer(u32::MAX as u64),
    "First task index to return",
);
const NODE: Param = param("node", ParamKind::Text, "Filter by node name or ID");

pub(super) const UPDATE: &[Param] = &[
    WITHIN,
    param(
        "concurrency",
        ParamKind::Text,
        "New `concurrency`; `none` for no limit. Running tasks finish even if they exceed it",
    ),
    param(
        "timeout",
        ParamKind::Text,
        "New `timeout`; `none` for no limit. Also applies to running tasks, counted from their start",
    ),
    param("priority", ParamKind::Text, "New `priority`"),
];

declare_routes! {
    /// Submit a job
    JobSubmit(Untyped) -> JobView = post("/api/v1/jobs", Noun::Jobs)
        .query(&[FIT, INTO])
        .large()
        .takes(Payload::Spec("job"))
        .created()
        .needs_disk()
        .namespace_in_body();

    /// List jobs and sweeps, newest first
    JobList() -> CountedPage<JobView> = get("/api/v1/jobs", Noun::Jobs)
        .query(LIST_JOBS);

    /// Get a job by ID, or the newest job with a name
    JobGet() -> JobView = get("/api/v1/jobs/{id}", Noun::Jobs)
        .query(&[
            WITHIN,
            param(
                "hold",
                ParamKind::Integer(3_600),
                "Protect the job from retention cleanup for this many seconds, for example while waiting for other jobs",
            ),
            WAIT,
        ]);

    /// List a job's tasks in index order
    JobTasks() -> Page<TaskView> = get("/api/v1/jobs/{id}/tasks", Noun::Jobs)
        .query(&[WITHIN, LIMIT, CURSOR, TASK_STATE, FROM, NODE]);

    /// Count a job's tasks by index range and by node
    JobProgress() -> JobProgress = get("/api/v1/jobs/{id}/progress", Noun::Jobs);

    /// Get a job's results in index order, one per line or as an array with `format=json`
    JobResults() -> Vec<TaskView> = get("/api/v1/jobs/{id}/results", Noun::Jobs)
        .query(&[
            WITHIN,
            TASK_STATE,
            FOLLOW,
            param(
                "format",
                ParamKind::Choice(&["ndjson", "json", "sse"]),
                "JSON lines, a JSON array or server-sent events. Overrides `Accept`",
            ),
            FROM,
            LAST_EVENT,
            ACCESS_TOKEN,
        ])
        .or(lines::<TaskView>());

    /// Get a request body that resubmits the job, including all tasks and files
    JobSubmissionGet() -> Untyped = get("/api/v1/jobs/{id}/submission", Noun::Jobs)
        .role(Role::Submitter)
        .answers(Payload::Spec("job"));

    /// Get a task's logs
    JobLogs() -> Untyped = get("/api/v1/jobs/{id}/logs", Noun::Jobs)
        .query(&[
            WITHIN,
            param(
                "task",
                ParamKind::Integer(u32::MAX as u64),
                "Task index. Default: 0",
            ),
            param(
                "attempt",
                ParamKind::Positive,
                "Attempt number, starting at 1. Default: the latest",
            ),
            STREAM,
            OFFSET,
            TAIL_BYTES,
            FOLLOW,
            OUTPUT_FORMAT,
            LAST_EVENT,
            ACCESS_TOKEN,
        ])
        .output();

    /// Cancel a job or some of its tasks
    JobCancel() -> JobView = post("/api/v1/jobs/{id}/cancel", Noun::Jobs)
        .query(&[WITHIN, TASKS, INDEXES]);

    /// Retry a job's failed and cancelled tasks
    JobRetry() -> JobView = post("/api/v1/jobs/{id}/retry", Noun::Jobs)
        .query(&[
            WITHIN,
            TASKS,
            INDEXES,
            param(
                "cpu",
                ParamKind::Text,
                "New `resources.cpu` for a finished job",
            ),
            param("memory", ParamKind::Text, "New `resources.memory` for a finished job"),
            param("disk", ParamKind::Text, "New `resources.disk` for a finished job"),
            param(
                "timeout",
                ParamKind::Text,
                "New `timeout` for a finished job; `none` for no limit",
            ),
            param(
                "concurrency",
                ParamKind::Text,
                "New `concurrency` for a finished job; `none` for no limit",
            ),
            param("retries", ParamKind::Text, "New `retries` for a finished job"),
            param("priority", ParamKind::Text, "New `priority` for a finished job"),
            param("model_usd", ParamKind::Text, "New `model_budget.usd` for a finished job; `none` for no limit"),
            param("model_tokens", ParamKind::Text, "New `model_budget.tokens` for a finished job; `none` for no limit"),
            param("model_rate", ParamKind::Text, "New `model_budget.calls_per_minute` for a finished job; `none` for no limit"),
            param(
                "label",
                ParamKind::Texts,
                "New value for an existing label of a finished job, as `KEY=VALUE`",
            ),
        ]);

    /// Change an active job's concurrency, time limit or priority
    JobUpdate() -> JobView = post("/api/v1/jobs/{id}/update", Noun::Jobs)
        .query(UPDATE);

    /// Pause scheduling; running tasks continue
    JobPause() -> JobView = post("/api/v1/jobs/{id}/pause", Noun::Jobs);

    /// Resume scheduling after a pause
    JobResume() -> JobView = post("/api/v1/jobs/{id}/resume", Noun::Jobs);

    /// Delete a finished job or sweep with its results and logs
    JobRemove() -> JobView = delete("/api/v1/jobs/{id}", Noun::Jobs);
}
