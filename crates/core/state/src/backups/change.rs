//! Changes to the records of backups, and their encoding.

use prism_types::{Id, Name};

use super::BackupTable;
use crate::area::AreaChange;
use crate::codec::{delete, encode_named, put};
use crate::state::remove_from;
use crate::{
    BackupAttempt, BackupKey, BackupPolicy, BackupRecord, BackupScope, DataFormat, DataSubject,
    KeyValue, OperationRecord, RepositoryRecord, State,
};

/// A write to a record of the backups area.
#[derive(Clone, Debug, PartialEq)]
pub enum BackupChange {
    /// Stores a repository.
    Repository(Box<RepositoryRecord>),
    /// Removes it.
    RepositoryRemoved(Name),
    /// Stores a policy.
    Policy(Box<BackupPolicy>),
    /// Removes it.
    PolicyRemoved(BackupScope),
    /// Stores a catalog entry.
    Backup(Box<BackupRecord>),
    /// Removes it.
    BackupRemoved(Box<BackupKey>),
    /// Stores an unsuccessful attempt.
    Attempt(Box<BackupAttempt>),
    /// Removes it.
    AttemptRemoved(DataSubject),
    /// Stores an operation.
    Operation(Box<OperationRecord>),
    /// Removes it.
    OperationRemoved(Id),
}

impl BackupTable {
    #[inline(never)]
    fn put_backup(&mut self, record: &BackupRecord) {
        self.take_backup(&record.key);
        let all = self.catalog.entry(record.key.subject.clone()).or_default();
        let at =
            all.partition_point(|it| (it.position(), &it.key) < (record.position(), &record.key));
        all.insert(at, record.clone());
    }

    #[inline(never)]
    fn take_backup(&mut self, key: &BackupKey) {
        if let Some(all) = self.catalog.get_mut(&key.subject) {
            all.retain(|it| it.key.id != key.id || it.key.repository != key.repository);
            if all.is_empty() {
                self.catalog.remove(&key.subject);
            }
        }
    }

    #[inline(never)]
    fn put_operation(&mut self, record: &OperationRecord) {
        self.take_operation(record.id);
        if !record.state.is_final() {
            self.active.insert(record.id);
            for subject in &record.subjects {
                self.active_by_subject
                    .entry(subject.clone())
                    .or_default()
                    .insert(record.id);
            }
        }
        self.operations.insert(record.id, record.clone());
    }

    #[inline(never)]
    fn take_operation(&mut self, id: Id) {
        self.active.remove(&id);
        if let Some(old) = self.operations.remove(&id) {
            for subject in &old.subjects {
                remove_from(&mut self.active_by_subject, subject, &id);
            }
        }
    }
}

impl AreaChange for BackupChange {
    fn apply(&self, state: &mut State) {
        let table = &mut state.backups;
        match self {
            Self::Repository(it) => _ = table.repositories.insert(it.name.clone(), (**it).clone()),
            Self::RepositoryRemoved(name) => _ = table.repositories.remove(name),
            Self::Policy(it) => _ = table.policies.insert(it.scope.clone(), (**it).clone()),
            Self::PolicyRemoved(scope) => _ = table.policies.remove(scope),
            Self::Backup(it) => table.put_backup(it),
            Self::BackupRemoved(key) => table.take_backup(key),
            Self::Attempt(it) => _ = table.attempts.insert(it.subject.clone(), (**it).clone()),
            Self::AttemptRemoved(subject) => _ = table.attempts.remove(subject),
            Self::Operation(it) => table.put_operation(it),
            Self::OperationRemoved(id) => table.take_operation(*id),
        }
    }

    fn encode(&self, _: DataFormat) -> Vec<KeyValue> {
        let policy = |scope: &BackupScope| format!("backup-policies/{}", scope.key());
        let attempt = |subject: &DataSubject| format!("backup-attempts/{}", subject.key());
        let backup =
            |it: &BackupKey| format!("backups/{}/{}/{}", it.subject.key(), it.repository, it.id);
        match self {
            Self::Repository(it) => put(format!("repositories/{}", it.name), encode_named(it)),
            Self::RepositoryRemoved(name) => delete(format!("repositories/{name}")),
            Self::Policy(it) => put(policy(&it.scope), encode_named(it)),
            Self::PolicyRemoved(scope) => delete(policy(scope)),
            Self::Backup(it) => put(backup(&it.key), encode_named(it)),
            Self::BackupRemoved(key) => delete(backup(key)),
            Self::Attempt(it) => put(attempt(&it.subject), encode_named(it)),
            Self::AttemptRemoved(subject) => delete(attempt(subject)),
            Self::Operation(it) => put(format!("volume-operations/{}", it.id), encode_named(it)),
            Self::OperationRemoved(id) => delete(format!("volume-operations/{id}")),
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        None
    }
}
