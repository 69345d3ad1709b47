//! Routes for a workload's instances, their output and their execs. Viewers cannot read execs,
//! because a command's output can reveal the environment.

use prism_types::Noun;

use crate::route::{Op, Param, ParamKind, Payload, Route, json, lines};
use crate::row::{
    ACCESS_TOKEN, CURSOR, EXEC_EOF, EXEC_STREAM, FOLLOW, LAST_EVENT, LIMIT, OFFSET, OUTPUT_FORMAT,
    STDERR_OFFSET, STDOUT_OFFSET, STREAM, TAIL_BYTES, WAIT, WITHIN, get, param, post,
};
use crate::{ExecBody, ExecEvent, ExecView, InstanceView, Page, Role, SignalBody, TtySize};

pub(super) const INSTANCE: Param = param(
    "instance",
    ParamKind::Text,
    "Instance ID, or a slot number for that slot's current replica. Default: the lowest slot",
);

pub(super) const ROUTES: &[Route] = &[
    get(
        Op::WorkloadInstances,
        "/api/v1/workloads/{name}/instances",
        Noun::Workloads,
        "List the instances of a workload by slot, oldest first",
    )
    .query(&[
        WITHIN,
        LIMIT,
        CURSOR,
        param(
            "slot",
            ParamKind::Integer(u32::MAX as u64),
            "Filter by slot",
        ),
        param(
            "state",
            ParamKind::Choices(&[
                "PENDING",
                "STARTING",
                "RUNNING",
                "RESTARTING",
                "DISCONNECTED",
                "STOPPING",
                "STOPPED",
                "FAILED",
            ]),
            "Filter by state",
        ),
    ])
    .answers(json::<Page<InstanceView>>()),
    get(
        Op::WorkloadLogs,
        "/api/v1/workloads/{name}/logs",
        Noun::Workloads,
        "Get the output of one instance of a workload, across its restarts",
    )
    .query(&[
        WITHIN,
        INSTANCE,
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
        Op::WorkloadExecStart,
        "/api/v1/workloads/{name}/exec",
        Noun::Workloads,
        "Run a command in an instance; the `x-instance` response header has the instance ID",
    )
    .query(&[WITHIN, INSTANCE, EXEC_STREAM])
    .takes(json::<ExecBody>())
    .answers(json::<ExecView>())
    .or(lines::<ExecEvent>()),
    get(
        Op::WorkloadExecGet,
        "/api/v1/workloads/{name}/execs/{exec}",
        Noun::Workloads,
        "Get an exec",
    )
    .role(Role::Submitter)
    .query(&[WITHIN, INSTANCE, WAIT])
    .answers(json::<ExecView>()),
    get(
        Op::WorkloadExecEvents,
        "/api/v1/workloads/{name}/execs/{exec}/events",
        Noun::Workloads,
        "Stream an exec's output and then its exit status",
    )
    .role(Role::Submitter)
    .query(&[WITHIN, INSTANCE, STDOUT_OFFSET, STDERR_OFFSET])
    .answers(lines::<ExecEvent>()),
    post(
        Op::WorkloadExecInput,
        "/api/v1/workloads/{name}/execs/{exec}/input",
        Noun::Workloads,
        "Write to an exec's standard input",
    )
    .query(&[WITHIN, INSTANCE, EXEC_EOF])
    .takes(Payload::Raw)
    .optional(),
    post(
        Op::WorkloadExecSignal,
        "/api/v1/workloads/{name}/execs/{exec}/signal",
        Noun::Workloads,
        "Send a signal to an exec",
    )
    .query(&[WITHIN, INSTANCE])
    .takes(json::<SignalBody>()),
    post(
        Op::WorkloadExecResize,
        "/api/v1/workloads/{name}/execs/{exec}/resize",
        Noun::Workloads,
        "Resize an exec's terminal",
    )
    .query(&[WITHIN, INSTANCE])
    .takes(json::<TtySize>()),
];
