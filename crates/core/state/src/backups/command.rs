//! Commands on repositories, policies, the catalog and operations.

use prism_types::{Id, Name, Rejection, TimeMs};

use crate::access::audit::AuditSubject;
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::{
    BackupIntegrity, BackupKey, BackupPolicy, BackupRecord, BackupScope, CheckFindings, CheckKind,
    DataSubject, OperationOutcome, OperationRequest, Reply, RepositoryLocation, State, Subject,
};

/// A command of the backups area.
#[derive(Clone, Debug)]
pub enum BackupCommand {
    /// Adds a verified repository, or replaces its settings.
    PutRepository {
        /// Its name.
        name: Name,
        /// Where its files are.
        location: RepositoryLocation,
        /// The encrypted credentials.
        sealed: Vec<u8>,
    },
    /// Removes an unused repository and its catalog entries. Its files are kept.
    RemoveRepository(Name),
    /// The catalog is complete for the repository's settings from this time.
    RepositoryListed(Name, TimeMs),
    /// Adds or replaces a policy.
    PutPolicy(Box<BackupPolicy>),
    /// Keeps a policy's hook from running.
    PauseHook(BackupScope),
    /// Removes a policy. Its backups are kept.
    RemovePolicy(BackupScope),
    /// Adds backups that were found in a repository.
    AddBackups(Vec<BackupRecord>),
    /// Removes catalog entries, except those that an active operation reads.
    RemoveBackups(Vec<BackupKey>),
    /// Removes an entry before its snapshot is deleted. Rejected while an operation reads it.
    DeleteBackup(Box<BackupKey>),
    /// Asks for a full check of a repository.
    RequestCheck(Name),
    /// Stores what a check has found out about backups.
    SetIntegrity(Vec<(BackupKey, BackupIntegrity)>),
    /// A check of one part has ended.
    FinishCheck {
        /// The repository's name, and a namespace or `None` for the cluster's part.
        part: (Name, Option<Name>),
        /// How much it read.
        kind: CheckKind,
        /// Its result.
        findings: Box<CheckFindings>,
    },
    /// A user confirms data that has gone back in time or has shrunk.
    Accept(DataSubject),
    /// Queues an operation under a new ID. The reply is [`Reply::OperationCreated`].
    Request(Id, Box<OperationRequest>),
    /// Asks an operation to stop.
    Cancel(Id),
    /// A leader starts or resumes an operation.
    Start(Id),
    /// The operation is about to replace data. Rejected if it is being cancelled.
    Commit(Id),
    /// The operation has ended.
    Finish(Id, Result<Box<OperationOutcome>, Rejection>),
}

impl AreaCommand for BackupCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        super::decide::decide(d, self)
    }

    fn audit_subject(&self, state: &State) -> AuditSubject {
        let namespace = match self {
            Self::PutPolicy(policy) => policy.scope.namespace(),
            Self::RemovePolicy(scope) | Self::PauseHook(scope) => scope.namespace(),
            Self::Request(_, request) => request.subjects.first().and_then(|it| it.namespace()),
            Self::Accept(subject) => subject.namespace(),
            Self::DeleteBackup(key) => key.subject.namespace(),
            Self::Cancel(id) => state.operation(*id).and_then(|it| it.namespace()),
            _ => None,
        };
        (
            namespace
                .clone()
                .map_or(Subject::Cluster, Subject::Namespace),
            namespace,
        )
    }
}
