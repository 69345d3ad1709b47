//! Loading, restoring and namespace removal for backups.

use prism_types::{Name, Reason, Rejection};

use crate::area::{Area, AreaChange};
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{AccessChange, BackupChange, Change, CorruptRecord, RepositoryRecord, State};

pub(crate) struct Backups;

impl Backups {
    /// A restored cluster reads its catalog from the repositories, which may have newer backups.
    pub const PREFIXES: &[Prefix] = &[
        Prefix::backed_up("repositories/"),
        Prefix::backed_up("backup-policies/"),
        Prefix::local("backups/"),
        Prefix::local("backup-attempts/"),
        Prefix::local("volume-operations/"),
    ];
}

impl Area for Backups {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        for record in records {
            let change = match record.kind {
                "repositories" => BackupChange::Repository(record.named()?),
                "backup-policies" => BackupChange::Policy(record.named()?),
                "backups" => BackupChange::Backup(record.named()?),
                "backup-attempts" => BackupChange::Attempt(record.named()?),
                "volume-operations" => BackupChange::Operation(record.named()?),
                _ => return Err(record.unknown()),
            };
            change.apply(state);
        }
        Ok(())
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        let mut add = |change: BackupChange| out.push(Change::Backup(change));
        for it in state.repositories() {
            add(BackupChange::Repository(Box::new(it.clone())));
        }
        for it in state.backup_policies() {
            add(BackupChange::Policy(Box::new(it.clone())));
        }
        for it in state.backups() {
            add(BackupChange::Backup(Box::new(it.clone())));
        }
        for it in state.backups.attempts.values() {
            add(BackupChange::Attempt(Box::new(it.clone())));
        }
        for it in state.operations() {
            add(BackupChange::Operation(Box::new(it.clone())));
        }
    }

    fn restore_conflicts(&self, _: &State, _: &mut RestoreConflicts) {}

    /// The target's repositories override the backup's, because their locations are current.
    fn restore(&self, builder: &mut RestoreBuilder, target: &State) -> Result<(), Rejection> {
        let mut changes: Vec<Change> = Vec::new();
        for old in builder.state.repositories().chain(target.repositories()) {
            let record = RepositoryRecord {
                is_listed: false,
                restored_from: builder
                    .state
                    .repository(&old.name)
                    .and_then(|it| it.restored_from.clone()),
                created: builder.state.repository(&old.name).unwrap_or(old).created,
                ..old.clone()
            };
            changes.push(BackupChange::Repository(Box::new(record)).into());
        }
        for repository in target.repositories() {
            let (namespace, name) = RepositoryRecord::secret(&repository.name);
            let secret = target.secret(&namespace, &name).cloned();
            changes.extend(secret.map(AccessChange::Secret).map(Change::Access));
        }
        for old in builder.state.backup_policies() {
            let policy = crate::BackupPolicy {
                updated: builder.now,
                ..old.clone()
            };
            changes.push(BackupChange::Policy(Box::new(policy)).into());
        }
        builder.apply(changes);
        Ok(())
    }

    fn step_clock(&self, _: &mut ChangeBuilder<'_>, _: ClockStep) {}

    fn check_namespace_unused(&self, d: &ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        let mut active = d.state.active_operations();
        let Some(operation) = active.find(|it| it.namespace().as_ref() == Some(name)) else {
            return Ok(());
        };
        let message = format!(
            "the {} in namespace {name} has not finished; wait, or run: prismctl volume cancel {}",
            operation.describe(),
            operation.id
        );
        Err(Rejection::new(Reason::Conflict, message))
    }

    fn remove_namespace(&self, d: &mut ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        let (state, namespace) = (d.state, Some(name.clone()));
        for policy in state
            .backup_policies()
            .filter(|it| it.scope.namespace() == namespace)
        {
            d.push(BackupChange::PolicyRemoved(policy.scope.clone()));
        }
        for backup in state
            .backups()
            .filter(|it| it.key.subject.namespace() == namespace)
        {
            d.push(BackupChange::BackupRemoved(Box::new(backup.key.clone())));
        }
        for subject in state
            .backups
            .attempts
            .keys()
            .filter(|it| it.namespace() == namespace)
        {
            d.push(BackupChange::AttemptRemoved(subject.clone()));
        }
        for operation in state.operations().filter(|it| it.namespace() == namespace) {
            d.push(BackupChange::OperationRemoved(operation.id));
        }
        Ok(())
    }
}
