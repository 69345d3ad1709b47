//! Backup repositories, policies, the catalog of complete backups, and operations on volumes.

pub(crate) mod area;
mod catalog;
pub(crate) mod change;
mod checks;
pub(crate) mod command;
pub(crate) mod decide;
mod due;
mod operation;
mod outdated;
mod policy;
mod protection;
mod queue;
mod repository;
mod restore_point;
mod retention;
mod shrink;
mod subject;
mod terms;
mod trust;
mod whole_cluster;
mod workload_changes;

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Id, Name};

pub use catalog::{BackupAttempt, BackupKey, BackupRecord, CATALOG_BATCH_MAX};
pub use change::BackupChange;
pub use checks::{BackupIntegrity, CheckFindings, CheckKind, PartCheck};
pub use command::BackupCommand;
pub use due::BackupStatus;
pub use operation::{
    OperationKind, OperationOutcome, OperationRecord, OperationRequest, OperationState,
};
pub use policy::{BackupPolicy, BackupScope, BackupTiming};
pub use repository::{RepositoryLocation, RepositoryRecord};
pub use restore_point::RestorePoint;
pub use retention::BackupRetention;
pub use subject::DataSubject;
pub use terms::RetentionTerms;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct BackupTable {
    repositories: BTreeMap<Name, RepositoryRecord>,
    policies: BTreeMap<BackupScope, BackupPolicy>,
    /// Each subject's backups, oldest first.
    catalog: BTreeMap<DataSubject, Vec<BackupRecord>>,
    attempts: BTreeMap<DataSubject, BackupAttempt>,
    operations: BTreeMap<Id, OperationRecord>,
    /// The queued and running operations.
    active: BTreeSet<Id>,
    active_by_subject: BTreeMap<DataSubject, BTreeSet<Id>>,
}
