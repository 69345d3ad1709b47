//! Routes for repositories, backups, their schedules, and operations on volumes.

use prism_types::{Noun, Verb};

use super::impact::ACCEPT_DATA_LOSS;
use crate::route::{Param, ParamKind};
use crate::row::{CURSOR, LIMIT, NAMESPACE, OFFSET, WAIT, delete, get, param, post, put};
use crate::{
    BackupScheduleBody, BackupScheduleView, BackupView, DrainBody, NodeDataOperations, Page,
    PassphraseBody, Replay, RepositoryBody, RepositoryView, Role, Untyped, VolumeBackupBody,
    VolumeDestination, VolumeImportBody, VolumeOperationView, VolumeRestoreBody,
};

const VOLUME: Param = param(
    "volume",
    ParamKind::Text,
    "Filter by volume name, or by `WORKLOAD/REPLICA` for a VM's disks",
);
const LATEST: Param = param(
    "latest",
    ParamKind::Flag,
    "Only each volume's latest backup",
);
const ONLY_NEW: Param = param(
    "only_new",
    ParamKind::Flag,
    "Fail if the cluster has a repository with this name",
);
const MORE: Param = param("more", ParamKind::Flag, "More chunks follow this one");
const ARCHIVE: &str = "/api/v1/volume-operations/{id}/archive";

declare_routes! {
    /// List backup repositories
    RepositoryList() -> Page<RepositoryView> = get("/api/v1/repositories", Noun::Cluster)
        .query(&[LIMIT, CURSOR]);

    /// Create a backup repository, or connect to an existing one
    RepositoryPut(RepositoryBody) -> RepositoryView =
        put("/api/v1/repositories/{name}", Noun::Cluster)
        .role(Role::Admin)
        .query(&[ONLY_NEW])
        .replay(Replay::Cached);

    /// Remove a repository from the cluster and keep its files
    RepositoryRemove() = delete("/api/v1/repositories/{name}", Noun::Cluster)
        .role(Role::Admin);

    /// Start reading all data of a repository. The list of repositories shows the result
    RepositoryCheck() -> RepositoryView = post("/api/v1/repositories/{name}/check", Noun::Cluster)
        .role(Role::Operator)
        .query(&[])
        .accepted();

    /// Change a repository's passphrase
    RepositoryPassphrase(PassphraseBody) = put("/api/v1/repositories/{name}/passphrase", Noun::Cluster)
        .role(Role::Admin)
        .replay(Replay::Cached);

    /// List backups, newest first
    BackupList() -> Page<BackupView> = get("/api/v1/backups", Noun::Volumes)
        .query(&[LIMIT, CURSOR, NAMESPACE, VOLUME, LATEST]);

    /// Start a backup of a volume and of the volumes that are mounted with it
    VolumeBackup(VolumeBackupBody) -> VolumeOperationView =
        post("/api/v1/volumes/{name}/backup", Noun::Volumes)
        .optional()
        .accepted();

    /// Delete a backup from its repository
    VolumeBackupDelete() = delete("/api/v1/volumes/{name}/backups/{backup}", Noun::Volumes)
        .role(Role::Operator)
        .replay(Replay::Cached);

    /// Accept a volume's files after they have gone back in time or shrunk
    VolumeAccept() = post("/api/v1/volumes/{name}/accept", Noun::Volumes)
        .role(Role::Operator);

    /// Start restoring a volume from a backup
    VolumeRestore(VolumeRestoreBody) -> VolumeOperationView =
        post("/api/v1/volumes/{name}/restore", Noun::Volumes)
        .accepted();

    /// Start an export, whose archive must be requested within a minute
    VolumeExport() -> VolumeOperationView = post("/api/v1/volumes/{name}/export", Noun::Volumes)
        .accepted();

    /// Start an import, which then waits for its archive
    VolumeImport(VolumeImportBody) -> VolumeOperationView =
        post("/api/v1/volumes/{name}/import", Noun::Volumes)
        .needs_disk()
        .accepted();

    /// Start moving a volume and its workloads to another node
    VolumeMove(VolumeDestination) -> VolumeOperationView =
        post("/api/v1/volumes/{name}/move", Noun::Volumes)
        .accepted();

    /// List volume operations, newest first
    VolumeOperationList() -> Page<VolumeOperationView> =
        get("/api/v1/volume-operations", Noun::Volumes)
        .query(&[LIMIT, CURSOR, NAMESPACE, VOLUME]);

    /// Get a volume operation and its progress
    VolumeOperationGet() -> VolumeOperationView =
        get("/api/v1/volume-operations/{id}", Noun::Volumes)
        .query(&[WAIT]);

    /// Cancel a volume operation that has not begun to replace data
    VolumeOperationCancel() -> VolumeOperationView =
        post("/api/v1/volume-operations/{id}/cancel", Noun::Volumes)
        .query(&[]);

    /// Download an export's tar archive, once. A failure aborts the response
    VolumeArchiveRead() -> Untyped = get(ARCHIVE, Noun::Volumes)
        .role(Role::Submitter)
        .verb(Verb::Change)
        .query(&[])
        .long_poll();

    /// Upload an import's tar archive, in one request or in consecutive chunks
    VolumeArchiveWrite(Untyped) = post(ARCHIVE, Noun::Volumes)
        .query(&[OFFSET, MORE])
        .large()
        .long_poll()
        .unaudited()
        .untraced()
        .unlogged();

    /// List backup schedules
    BackupScheduleList() -> Page<BackupScheduleView> = get("/api/v1/backup-schedules", Noun::Volumes)
        .query(&[LIMIT, CURSOR, NAMESPACE]);

    /// Set a volume's backup schedule
    VolumeBackupSchedule(BackupScheduleBody) -> BackupScheduleView =
        put("/api/v1/volumes/{name}/backup-schedule", Noun::Volumes);

    /// Remove a volume's backup schedule and keep its backups
    VolumeBackupUnschedule() = delete("/api/v1/volumes/{name}/backup-schedule", Noun::Volumes);

    /// Set a stack's backup schedule
    StackBackupSchedule(BackupScheduleBody) -> BackupScheduleView =
        put("/api/v1/stacks/{name}/backup-schedule", Noun::Volumes);

    /// Remove a stack's backup schedule and keep its backups
    StackBackupUnschedule() = delete("/api/v1/stacks/{name}/backup-schedule", Noun::Volumes);

    /// Set the cluster's backup schedule
    ClusterBackupSchedule(BackupScheduleBody) -> BackupScheduleView =
        put("/api/v1/cluster/backup-schedule", Noun::Cluster)
        .role(Role::Admin);

    /// Remove the cluster's backup schedule and keep its backups
    ClusterBackupUnschedule() = delete("/api/v1/cluster/backup-schedule", Noun::Cluster)
        .role(Role::Admin);

    /// Drain a node and move its data to other nodes. By default there is no deadline
    NodeMoveVolumes(DrainBody) -> NodeDataOperations =
        post("/api/v1/nodes/{id}/move-volumes", Noun::Nodes)
        .query(&[ACCEPT_DATA_LOSS])
        .role(Role::Operator)
        .replay(Replay::Cached)
        .accepted();

    /// Restore a lost node's data from backups on other nodes
    NodeRecover(VolumeDestination) -> NodeDataOperations =
        post("/api/v1/nodes/{id}/recover", Noun::Nodes)
        .role(Role::Operator)
        .replay(Replay::Cached)
        .accepted();
}
