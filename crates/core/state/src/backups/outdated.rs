//! Repeats the cluster backups that predate a repository's settings.
//!
//! A restore learns of the other repositories from the state in a cluster backup, so it would miss
//! the data in one that was added or moved later.

use std::collections::BTreeMap;

use prism_types::{Condition, ConditionKind, Millis, Name, Reason, Rejection, TimeMs};

use crate::{
    DataSubject, OperationKind, OperationRecord, OperationRequest, RepositoryRecord, State,
};

const RETRY_INTERVAL: Millis = Millis(300_000);

impl State {
    fn newest_cluster_backups(&self) -> BTreeMap<&Name, TimeMs> {
        let mut newest = BTreeMap::new();
        for backup in self.current_backups(&DataSubject::Cluster) {
            newest.entry(&backup.key.repository).or_insert(backup.time);
        }
        newest
    }

    /// When the last attempt to back up the settings of `changed` to repository `name` finished.
    fn last_refresh(&self, name: &Name, changed: &RepositoryRecord) -> Option<TimeMs> {
        self.operations()
            .filter(|it| it.subjects == [DataSubject::Cluster] && it.kind.uses_repository(name))
            .filter(|it| it.created > changed.updated)
            .filter_map(|it| it.finished)
            .max()
    }

    /// Each repository from which a restore would miss this volume backup, and the backup's target.
    fn restores_missing(&self, operation: &OperationRecord) -> Vec<(&Name, &RepositoryRecord)> {
        let OperationKind::Backup { repository, .. } = &operation.kind else {
            return Vec::new();
        };
        let Some(target) = self.repositories().find(|it| it.name == *repository) else {
            return Vec::new();
        };
        let mut newest = self.newest_cluster_backups();
        // A repository's first cluster backup is not in the catalog while it runs.
        for running in self.operations_on(&DataSubject::Cluster) {
            if let (Some(name), Some(time)) = (running.kind.target_repository(), running.started) {
                newest.entry(name).or_insert(time);
            }
        }
        newest
            .into_iter()
            .filter(|(name, time)| {
                *name != repository && (*time..=operation.created).contains(&target.updated)
            })
            .map(|(name, _)| (name, target))
            .collect()
    }

    /// A volume backup waits for one attempt only, so that a lost repository cannot stall it.
    pub(super) fn awaits_cluster_refresh(&self, operation: &OperationRecord) -> bool {
        let missing = self.restores_missing(operation);
        missing
            .iter()
            .any(|(name, target)| self.last_refresh(name, target).is_none())
    }

    /// Checks that a restore of the cluster would find this volume backup.
    ///
    /// # Errors
    /// Fails if a repository's newest cluster backup lacks the settings of the backup's target.
    pub fn check_backup_is_findable(&self, operation: &OperationRecord) -> Result<(), Rejection> {
        let Some((name, target)) = self.restores_missing(operation).pop() else {
            return Ok(());
        };
        Err(Rejection::new(
            Reason::WrongState,
            format!(
                "the data was written to repository {}, but a restore from the older cluster backup in {name} would not find it; run `prismctl backup --repository {name}`, or `prismctl repository rm {name}` if it is gone",
                target.name
            ),
        ))
    }

    /// Each repository whose newest cluster backup is outdated, and the latest settings that it lacks.
    fn outdated_cluster_backups(&self, now: TimeMs) -> Vec<(&Name, &RepositoryRecord)> {
        let newest = self.newest_cluster_backups();
        Vec::from_iter(newest.into_iter().filter_map(|(name, time)| {
            // If the clock was set back, a future change must not cause endless backups.
            let changed = self
                .repositories()
                .filter(|it| it.name != *name && (time..now).contains(&it.updated))
                .max_by_key(|it| it.updated)?;
            Some((name, changed))
        }))
    }

    /// The next backup that replaces an outdated one. Repositories that fail take turns.
    pub(super) fn due_cluster_refresh(&self, now: TimeMs) -> Option<OperationRequest> {
        if self.operations_on(&DataSubject::Cluster).count() > 0 {
            return None;
        }
        let candidates = self
            .outdated_cluster_backups(now)
            .into_iter()
            .map(|(name, changed)| (self.last_refresh(name, changed), name));
        let (tried, name) = candidates.min()?;
        let is_due = tried.is_none_or(|time| time.after(RETRY_INTERVAL) <= now);
        is_due.then(|| OperationRequest {
            kind: OperationKind::ClusterBackup {
                repository: name.clone(),
            },
            subjects: vec![DataSubject::Cluster],
            automatic: true,
        })
    }

    /// The result of such a backup must neither delay the schedule nor hide its failures.
    pub(super) fn is_refresh_outside_schedule(&self, operation: &OperationRecord) -> bool {
        let OperationKind::ClusterBackup { repository } = &operation.kind else {
            return false;
        };
        operation.automatic
            && self
                .backup_policy_for(&DataSubject::Cluster)
                .is_none_or(|it| it.repository != *repository)
    }

    pub(super) fn outdated_backup_conditions(&self, now: TimeMs) -> Vec<Condition> {
        let mut found = Vec::new();
        for (name, changed) in self.outdated_cluster_backups(now) {
            let message = format!(
                "the cluster backup in {name} predates the settings of repository {}, so a restore could miss the data there; see `prismctl volume operations`, or run `prismctl backup --repository {name}`",
                changed.name
            );
            found.push(
                ConditionKind::BackupOverdue
                    .of(&format!("cluster@{name}"))
                    .warning(message),
            );
        }
        found
    }
}
