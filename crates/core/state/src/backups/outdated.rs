//! Repeats the cluster backups that predate a repository's settings or a change of workloads.
//!
//! A restore learns of the other repositories from the state in a cluster backup, so it would miss
//! the data in one that was added or moved later. It would also restore the volumes of a later
//! workload without that workload.

use std::collections::BTreeMap;

use prism_types::{Backoff, Condition, ConditionKind, Millis, Name, Reason, Rejection, TimeMs};

use crate::{
    DataSubject, OperationKind, OperationRecord, OperationRequest, RepositoryRecord, State,
    WorkloadRecord,
};

const RETRY_INTERVAL: Millis = Millis(300_000);
/// Spaces the backups that follow ordinary changes, so that few fall between two scheduled ones.
const FOLLOW_UP_DELAY: Backoff = Backoff::from_millis(2_000, Millis::DAY.0);
/// Changes of workloads cause no more backups while this many unscheduled ones exist. The rest of
/// the limit for on-demand backups is left to users.
const UNSCHEDULED_MAX: usize = 200;

/// The changes that a repository's newest cluster backup lacks.
#[derive(Clone, Copy)]
enum Omission<'a> {
    /// The settings of another repository.
    Repository(&'a RepositoryRecord),
    /// A workload's use of backed-up data.
    DataUser(&'a WorkloadRecord),
    /// Any other change of workloads.
    Change,
}

/// A repository whose newest cluster backup predates a change.
struct OutdatedBackup<'a> {
    repository: &'a Name,
    changed: TimeMs,
    lacks: Omission<'a>,
}

impl State {
    fn newest_cluster_backups(&self) -> BTreeMap<&Name, TimeMs> {
        let mut newest = BTreeMap::new();
        for backup in self.current_backups(&DataSubject::Cluster) {
            newest.entry(&backup.key.repository).or_insert(backup.time);
        }
        newest
    }

    /// When the last attempt to back up the state as of `changed` to repository `name` finished.
    fn last_refresh(&self, name: &Name, changed: TimeMs) -> Option<TimeMs> {
        self.operations()
            .filter(|it| it.subjects == [DataSubject::Cluster] && it.kind.uses_repository(name))
            .filter(|it| it.created > changed)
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
            .any(|(name, target)| self.last_refresh(name, target.updated).is_none())
            || self.awaits_data_users(operation)
    }

    /// Whether a cluster backup lacks a workload that mounts the data of this volume backup.
    fn awaits_data_users(&self, operation: &OperationRecord) -> bool {
        if !matches!(operation.kind, OperationKind::Backup { .. }) {
            return false;
        }
        let mut newest = self.newest_cluster_backups().into_iter();
        newest.any(|(name, time)| {
            self.newest_data_user(&(time..=operation.created), Some(&operation.subjects))
                .is_some_and(|(since, _)| self.last_refresh(name, since).is_none())
        }) && self.has_room_to_follow_workloads()
    }

    fn scheduled_repository(&self) -> Option<&Name> {
        Some(&self.backup_policy_for(&DataSubject::Cluster)?.repository)
    }

    fn has_room_to_follow_workloads(&self) -> bool {
        let scheduled = self.scheduled_repository();
        let all = self.current_backups(&DataSubject::Cluster);
        let unscheduled = all.filter(|it| it.is_on_demand || Some(&it.key.repository) != scheduled);
        unscheduled.count() < UNSCHEDULED_MAX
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

    /// Each repository whose newest cluster backup is outdated, with the most serious omission.
    fn outdated_cluster_backups(&self, now: TimeMs) -> Vec<OutdatedBackup<'_>> {
        let newest = self.newest_cluster_backups();
        Vec::from_iter(newest.into_iter().filter_map(|(repository, time)| {
            // If the clock was set back, a future change must not cause endless backups.
            let settings = self
                .repositories()
                .filter(|it| it.name != *repository && (time..now).contains(&it.updated))
                .max_by_key(|it| it.updated)
                .map(|it| (it.updated, Omission::Repository(it)));
            let user = self.newest_data_user(&(time..=now), None);
            let user = user.map(|(since, it)| (since, Omission::DataUser(it)));
            // A volume backup may wait for an attempt that is later than either.
            let latest = settings.iter().chain(&user).map(|it| it.0).max();
            let (changed, lacks) = latest.zip(settings.or(user).map(|it| it.1)).or_else(|| {
                Some((
                    self.change_to_follow(repository, time, now)?,
                    Omission::Change,
                ))
            })?;
            Some(OutdatedBackup {
                repository,
                changed,
                lacks,
            })
        }))
    }

    /// Ordinary changes are followed only in the schedule's repository, where backups expire.
    fn change_to_follow(&self, repository: &Name, time: TimeMs, now: TimeMs) -> Option<TimeMs> {
        let since_scheduled = self
            .current_backups(&DataSubject::Cluster)
            .filter(|it| it.key.repository == *repository)
            .take_while(|it| it.is_on_demand);
        let delay = FOLLOW_UP_DELAY.delay_ms(since_scheduled.count() as u32);
        let is_due = self.scheduled_repository() == Some(repository) && time.after(delay) <= now;
        is_due.then(|| self.last_workload_change(&(time..=now)))?
    }

    /// The next backup that replaces an outdated one. Repositories that fail take turns.
    pub(super) fn due_cluster_refresh(&self, now: TimeMs) -> Option<OperationRequest> {
        if self.operations_on(&DataSubject::Cluster).count() > 0 {
            return None;
        }
        let has_room = self.has_room_to_follow_workloads();
        let candidates = self
            .outdated_cluster_backups(now)
            .into_iter()
            .filter(|it| has_room || matches!(it.lacks, Omission::Repository(_)))
            .map(|it| (self.last_refresh(it.repository, it.changed), it.repository));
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
        operation.automatic && self.scheduled_repository() != Some(repository)
    }

    pub(super) fn outdated_backup_conditions(&self, now: TimeMs) -> Vec<Condition> {
        let mut found = Vec::new();
        for outdated in self.outdated_cluster_backups(now) {
            let name = outdated.repository;
            let is_stuck = self.last_refresh(name, outdated.changed).is_some()
                || !self.has_room_to_follow_workloads();
            let problem = match outdated.lacks {
                Omission::Repository(it) => format!(
                    "the settings of repository {}, so a restore could miss the data there",
                    it.name
                ),
                Omission::DataUser(it) if is_stuck => format!(
                    "the volumes of workload {} in namespace {}, so a restore would bring them back unused",
                    it.name, it.namespace
                ),
                Omission::DataUser(_) | Omission::Change => continue,
            };
            let message = format!(
                "the cluster backup in {name} predates {problem}; see `prismctl volume operations`, or run `prismctl backup --repository {name}`"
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
