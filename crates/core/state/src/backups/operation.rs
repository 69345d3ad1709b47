//! The records of long-running operations on volumes.

use prism_types::{Bytes, Id, Millis, Name, NodeId, Rejection, TimeMs};
use serde::{Deserialize, Serialize};

use crate::{BackupKey, DataSubject};

/// An operation's action and its parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OperationKind {
    /// Backs up the subjects at one instant.
    Backup {
        /// The destination.
        repository: Name,
        /// A shell command that first runs in a user of the first subject.
        hook: Option<String>,
    },
    /// Sends the subject to a client as a tar archive.
    Export,
    /// Creates or replaces the subject from a backup.
    Restore {
        /// The backup, which may be of another subject.
        backup: BackupKey,
        /// The node for the data, if the user chose one.
        to: Option<NodeId>,
        /// Whether running users are stopped for the swap.
        stop: bool,
    },
    /// Creates or replaces the subject from a client's tar archive.
    Import {
        /// The node for the data, if the user chose one.
        to: Option<NodeId>,
        /// The size limit of a new volume.
        size: Option<Bytes>,
        /// Whether running users are stopped for the swap.
        stop: bool,
    },
    /// Moves the subjects to another node together.
    Move {
        /// The destination. By default, any suitable node.
        to: Option<NodeId>,
    },
    /// Restores the subjects of a lost node on another node.
    Recover {
        /// One backup for each subject.
        backups: Vec<BackupKey>,
        /// The destination. By default, any suitable node.
        to: Option<NodeId>,
    },
    /// Backs up [`DataSubject::Cluster`].
    ClusterBackup {
        /// The destination.
        repository: Name,
    },
}

impl OperationKind {
    /// The name in the API and in metrics.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Backup { .. } => "backup",
            Self::Export => "export",
            Self::Restore { .. } => "restore",
            Self::Import { .. } => "import",
            Self::Move { .. } => "move",
            Self::Recover { .. } => "recover",
            Self::ClusterBackup { .. } => "cluster_backup",
        }
    }

    /// The backups that the operation reads.
    pub fn sources(&self) -> &[BackupKey] {
        match self {
            Self::Restore { backup, .. } => std::slice::from_ref(backup),
            Self::Recover { backups, .. } => backups,
            _ => &[],
        }
    }

    /// The repository that the operation writes to.
    pub fn target_repository(&self) -> Option<&Name> {
        match self {
            Self::Backup { repository, .. } | Self::ClusterBackup { repository } => {
                Some(repository)
            }
            _ => None,
        }
    }

    /// Whether the operation reads or writes a repository.
    pub fn uses_repository(&self, name: &Name) -> bool {
        self.target_repository() == Some(name)
            || self.sources().iter().any(|it| it.repository == *name)
    }

    /// The node that the operation writes to, if it has been chosen.
    pub fn target_node(&self) -> Option<NodeId> {
        match self {
            Self::Restore { to, .. }
            | Self::Import { to, .. }
            | Self::Move { to }
            | Self::Recover { to, .. } => *to,
            _ => None,
        }
    }
}

prism_types::named_enum! {
    /// The state of an operation.
    OperationState {
        /// Waiting for another operation on the same data or node.
        Queued = "QUEUED",
        /// In progress.
        Running = "RUNNING",
        /// Finished successfully.
        Completed = "COMPLETED",
        /// Finished with an error.
        Failed = "FAILED",
        /// Stopped by a user.
        Cancelled = "CANCELLED",
    }
}

impl OperationState {
    /// Whether the operation has finished.
    pub fn is_final(self) -> bool {
        !matches!(self, Self::Queued | Self::Running)
    }
}

/// A new operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperationRequest {
    /// The requested action.
    pub kind: OperationKind,
    /// The data, all in one namespace.
    pub subjects: Vec<DataSubject>,
    /// Whether a schedule, a drain or a recovery policy requested it.
    pub automatic: bool,
}

/// The result of a completed operation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OperationOutcome {
    /// The backups that were written.
    pub backups: Vec<crate::BackupRecord>,
    /// The size of the data.
    pub bytes: u64,
    /// The bytes that were added to the repository or sent to another node.
    pub transferred: u64,
    /// How long the data's users were frozen or stopped.
    pub pause: Option<Millis>,
    /// The time of the oldest backup that was restored.
    pub data_time: Option<TimeMs>,
    /// The node that now has the data, if it was written.
    pub node: Option<NodeId>,
    /// Problems that did not fail the operation.
    pub warnings: Vec<String>,
}

/// `volume-operations/ID`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationRecord {
    /// Unique ID.
    pub id: Id,
    /// The action.
    pub kind: OperationKind,
    /// The data. Never empty.
    pub subjects: Vec<DataSubject>,
    /// Whether a schedule, a drain or a recovery policy requested it.
    pub automatic: bool,
    /// Its state.
    pub state: OperationState,
    /// How many leaders have run it.
    pub attempts: u32,
    /// Whether a user has asked to cancel it.
    pub cancelling: bool,
    /// Whether it has begun to replace data, and so can no longer be cancelled.
    pub committed: bool,
    /// Set once a move, restore, import or recovery has chosen its node.
    #[serde(default)]
    pub transfer: Option<crate::Transfer>,
    /// When it was requested.
    pub created: TimeMs,
    /// When the latest attempt started.
    pub started: Option<TimeMs>,
    /// When it finished.
    pub finished: Option<TimeMs>,
    /// Its result, once completed.
    pub outcome: OperationOutcome,
    /// Why it did not complete.
    pub error: Option<Rejection>,
}

impl OperationRecord {
    /// The namespace of the subjects.
    pub fn namespace(&self) -> Option<Name> {
        self.subjects.first()?.namespace()
    }

    /// Names the operation in messages, such as `backup of volume db`.
    pub fn describe(&self) -> String {
        let noun = match &self.kind {
            OperationKind::ClusterBackup { .. } => "backup",
            OperationKind::Recover { .. } => "recovery",
            other => other.as_str(),
        };
        let subjects = Vec::from_iter(self.subjects.iter().map(ToString::to_string));
        format!("{noun} of {}", subjects.join(", "))
    }
}
