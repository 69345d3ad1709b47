//! Routes for jobs.

use prism_types::Noun;

use crate::route::{Method, Op, Param, ParamKind, Payload, Route, json, lines};
use crate::row::{
    ACCESS_TOKEN, CURSOR, FIT, FOLLOW, INDEXES, INTO, LAST_EVENT, LIMIT, LIST_JOBS, OFFSET,
    OUTPUT_FORMAT, STREAM, TAIL_BYTES, TASK_STATE, TASKS, WAIT, WITHIN, get, param, post, row,
};
use crate::{CountedPage, JobProgress, JobView, Page, Role, TaskView};

const FROM: Param = param(
    "from",
    ParamKind::Integer(u32::MAX as u64),
    "First task index to return",
);
const NODE: Param = param("node", ParamKind::Text, "Filter by node name or ID");

pub(super) const ROUTES: &[Route] = &[
    post(Op::JobSubmit, "/api/v1/jobs", Noun::Jobs, "Submit a job")
        .query(&[FIT, INTO])
        .large()
        .takes(Payload::Spec("job"))
        .created()
        .answers(json::<JobView>()),
    get(
        Op::JobList,
        "/api/v1/jobs",
        Noun::Jobs,
        "List jobs and sweeps, newest first",
    )
    .query(LIST_JOBS)
    .answers(json::<CountedPage<JobView>>()),
    get(
        Op::JobGet,
        "/api/v1/jobs/{id}",
        Noun::Jobs,
        "Get a job by ID, or the newest job with a name",
    )
    .query(&[
        WITHIN,
        param(
            "hold",
            ParamKind::Integer(3_600),
            "Protect the job from retention cleanup for this many seconds, for example while waiting for other jobs",
        ),
        WAIT,
    ])
    .answers(json::<JobView>()),
    get(
        Op::JobTasks,
        "/api/v1/jobs/{id}/tasks",
        Noun::Jobs,
        "List a job's tasks in index order",
    )
    .query(&[WITHIN, LIMIT, CURSOR, TASK_STATE, FROM, NODE])
    .answers(json::<Page<TaskView>>()),
    get(
        Op::JobProgress,
        "/api/v1/jobs/{id}/progress",
        Noun::Jobs,
        "Count a job's tasks by index range and by node",
    )
    .answers(json::<JobProgress>()),
    get(
        Op::JobResults,
        "/api/v1/jobs/{id}/results",
        Noun::Jobs,
        "Get a job's results in index order, one per line or as an array with `format=json`",
    )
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
    .answers(json::<Vec<TaskView>>())
    .or(lines::<TaskView>()),
    get(
        Op::JobSubmissionGet,
        "/api/v1/jobs/{id}/submission",
        Noun::Jobs,
        "Get a request body that resubmits the job, including all tasks and files",
    )
    .role(Role::Submitter)
    .answers(Payload::Spec("job")),
    get(
        Op::JobLogs,
        "/api/v1/jobs/{id}/logs",
        Noun::Jobs,
        "Get a task's logs",
    )
    .query(&[
        WITHIN,
        param(
            "task",
            ParamKind::Integer(u32::MAX as u64),
            "Task index. Default: 0",
        ),
        param(
            "attempt",
            ParamKind::Integer(u32::MAX as u64),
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
    .answers(Payload::Raw),
    post(
        Op::JobCancel,
        "/api/v1/jobs/{id}/cancel",
        Noun::Jobs,
        "Cancel a job or some of its tasks",
    )
    .query(&[WITHIN, TASKS, INDEXES])
    .answers(json::<JobView>()),
    post(
        Op::JobRetry,
        "/api/v1/jobs/{id}/retry",
        Noun::Jobs,
        "Retry a job's failed and cancelled tasks",
    )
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
        param(
            "label",
            ParamKind::Texts,
            "New value for an existing label of a finished job, as `KEY=VALUE`",
        ),
    ])
    .answers(json::<JobView>()),
    post(
        Op::JobPause,
        "/api/v1/jobs/{id}/pause",
        Noun::Jobs,
        "Pause scheduling; running tasks continue",
    )
    .answers(json::<JobView>()),
    post(
        Op::JobResume,
        "/api/v1/jobs/{id}/resume",
        Noun::Jobs,
        "Resume scheduling after a pause",
    )
    .answers(json::<JobView>()),
    row(
        Method::Delete,
        Op::JobRemove,
        "/api/v1/jobs/{id}",
        Noun::Jobs,
        "Delete a finished job or sweep with its results and logs",
    )
    .answers(json::<JobView>()),
];
