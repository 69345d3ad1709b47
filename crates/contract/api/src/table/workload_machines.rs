//! Routes for the console and the disk snapshots of a workload's instance.

use prism_types::{Noun, Verb};

use super::workload_instances::INSTANCE;
use crate::route::{Method, Op, Payload, Route, json};
use crate::row::{CURSOR, LIMIT, WITHIN, get, post, row};
use crate::{ChannelTaken, ConsoleView, DiskSnapshotView, Page, Role};

pub(super) const ROUTES: &[Route] = &[
    post(
        Op::WorkloadConsoleOpen,
        "/api/v1/workloads/{name}/console",
        Noun::Workloads,
        "Attach to an instance's serial console",
    )
    .query(&[WITHIN, INSTANCE])
    .answers(json::<ConsoleView>()),
    get(
        Op::WorkloadConsoleRead,
        "/api/v1/workloads/{name}/console/{channel}",
        Noun::Workloads,
        "Stream the console's new output",
    )
    .role(Role::Submitter)
    .query(&[WITHIN, INSTANCE])
    .answers(Payload::Raw),
    post(
        Op::WorkloadConsoleWrite,
        "/api/v1/workloads/{name}/console/{channel}",
        Noun::Workloads,
        "Write to the console",
    )
    .query(&[WITHIN, INSTANCE])
    .takes(Payload::Raw)
    .optional()
    .answers(json::<ChannelTaken>()),
    row(
        Method::Delete,
        Op::WorkloadConsoleClose,
        "/api/v1/workloads/{name}/console/{channel}",
        Noun::Workloads,
        "Detach from the console",
    )
    .verb(Verb::Change)
    .query(&[WITHIN, INSTANCE]),
    get(
        Op::WorkloadSnapshotList,
        "/api/v1/workloads/{name}/snapshots",
        Noun::Workloads,
        "List the snapshots of an instance's disks, oldest first",
    )
    .query(&[WITHIN, INSTANCE, LIMIT, CURSOR])
    .answers(json::<Page<DiskSnapshotView>>()),
    post(
        Op::WorkloadSnapshotCreate,
        "/api/v1/workloads/{name}/snapshots/{snapshot}",
        Noun::Workloads,
        "Snapshot an instance's disks under a new name",
    )
    .query(&[WITHIN, INSTANCE])
    .created()
    .answers(json::<DiskSnapshotView>()),
    post(
        Op::WorkloadSnapshotRestore,
        "/api/v1/workloads/{name}/snapshots/{snapshot}/restore",
        Noun::Workloads,
        "Revert the disks of a stopped instance to a snapshot",
    )
    .query(&[WITHIN, INSTANCE])
    .answers(json::<DiskSnapshotView>()),
    row(
        Method::Delete,
        Op::WorkloadSnapshotDelete,
        "/api/v1/workloads/{name}/snapshots/{snapshot}",
        Noun::Workloads,
        "Delete a snapshot of an instance's disks",
    )
    .query(&[WITHIN, INSTANCE])
    .answers(json::<DiskSnapshotView>()),
];
