//! The rows about jobs.

use prism_types::Noun;

use crate::route::{Method, Op, ParamKind, Payload, Route, json, lines};
use crate::row::{
    ACCESS_TOKEN, CURSOR, FIT, FOLLOW, INDEXES, INTO, LAST_EVENT, LIMIT, LIST_JOBS, OFFSET,
    OUTPUT_FORMAT, STREAM, TASK_STATE, TASKS, WAIT, WITHIN, get, param, post, row,
};
use crate::{JobView, Page, Role, TaskView};

pub(super) const ROUTES: &[Route] = &[
    post(Op::JobSubmit, "/api/v1/jobs", Noun::Jobs, "submit a job")
        .query(&[FIT, INTO])
        .large()
        .takes(Payload::Spec("job"))
        .created()
        .answers(json::<JobView>()),
    get(
        Op::JobList,
        "/api/v1/jobs",
        Noun::Jobs,
        "jobs and sweeps, newest first",
    )
    .query(LIST_JOBS)
    .answers(json::<Page<JobView>>()),
    get(
        Op::JobGet,
        "/api/v1/jobs/{id}",
        Noun::Jobs,
        "a job, by id, or the newest of a name",
    )
    .query(&[
        WITHIN,
        param(
            "hold",
            ParamKind::Integer(3_600),
            "seconds for which it is not removed by rule: for who waits for several",
        ),
        WAIT,
    ])
    .answers(json::<JobView>()),
    get(
        Op::JobTasks,
        "/api/v1/jobs/{id}/tasks",
        Noun::Jobs,
        "its tasks, by index",
    )
    .query(&[WITHIN, LIMIT, CURSOR, TASK_STATE])
    .answers(json::<Page<TaskView>>()),
    get(
        Op::JobResults,
        "/api/v1/jobs/{id}/results",
        Noun::Jobs,
        "its recorded results, by index: one line each, and one array with `format=json`",
    )
    .query(&[
        WITHIN,
        TASK_STATE,
        FOLLOW,
        param(
            "format",
            ParamKind::Choice(&["ndjson", "json", "sse"]),
            "lines, one array, or server-sent events; counts above Accept",
        ),
        param(
            "from",
            ParamKind::Integer(u32::MAX as u64),
            "only tasks from this index on",
        ),
        LAST_EVENT,
        ACCESS_TOKEN,
    ])
    .answers(json::<Vec<TaskView>>())
    .or(lines::<TaskView>()),
    get(
        Op::JobSubmissionGet,
        "/api/v1/jobs/{id}/submission",
        Noun::Jobs,
        "the body that submits a job again, with all its tasks and files",
    )
    .role(Role::Submitter)
    .answers(Payload::Spec("job")),
    get(
        Op::JobLogs,
        "/api/v1/jobs/{id}/logs",
        Noun::Jobs,
        "the output of a task",
    )
    .query(&[
        WITHIN,
        param(
            "task",
            ParamKind::Integer(u32::MAX as u64),
            "index of the task; 0 unless said",
        ),
        param(
            "attempt",
            ParamKind::Integer(u32::MAX as u64),
            "which attempt, from 1; the last unless said",
        ),
        STREAM,
        OFFSET,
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
        "end it, or some of its tasks",
    )
    .query(&[WITHIN, TASKS, INDEXES])
    .answers(json::<JobView>()),
    post(
        Op::JobRetry,
        "/api/v1/jobs/{id}/retry",
        Noun::Jobs,
        "run its failed and cancelled tasks again",
    )
    .query(&[
        WITHIN,
        TASKS,
        INDEXES,
        param(
            "cpu",
            ParamKind::Text,
            "for a job that is over: another `resources.cpu`",
        ),
        param("memory", ParamKind::Text, "likewise, `resources.memory`"),
        param("disk", ParamKind::Text, "likewise, `resources.disk`"),
        param(
            "timeout",
            ParamKind::Text,
            "likewise, `timeout`; `none` for no limit",
        ),
        param(
            "concurrency",
            ParamKind::Text,
            "likewise, `concurrency`; `none` for no limit",
        ),
        param("retries", ParamKind::Text, "likewise, `retries`"),
        param("priority", ParamKind::Text, "likewise, `priority`"),
        param(
            "label",
            ParamKind::Texts,
            "likewise, KEY=VALUE of a label that it has",
        ),
    ])
    .answers(json::<JobView>()),
    post(
        Op::JobPause,
        "/api/v1/jobs/{id}/pause",
        Noun::Jobs,
        "place nothing new of it; what runs goes on",
    )
    .answers(json::<JobView>()),
    post(
        Op::JobResume,
        "/api/v1/jobs/{id}/resume",
        Noun::Jobs,
        "go on after a pause",
    )
    .answers(json::<JobView>()),
    row(
        Method::Delete,
        Op::JobRemove,
        "/api/v1/jobs/{id}",
        Noun::Jobs,
        "remove one that is over, with its results and output",
    )
    .answers(json::<JobView>()),
];
