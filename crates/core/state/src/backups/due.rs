//! Computes which scheduled backups are due, overdue or failing.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Condition, ConditionKey, ConditionKind, Millis, NodeId, NodeState, TimeMs};

use crate::{
    BackupPolicy, BackupTiming, DataSubject, OperationKind, OperationRecord, OperationRequest,
    State,
};

const MINUTE: u64 = 60_000;
/// A damaged backup is replaced at this age, so that lasting damage causes no stream of backups.
const REPLACEMENT_DELAY: Millis = Millis(60 * MINUTE);
/// Schedules request no more backups while this many operations are active.
const ACTIVE_MAX: usize = 128;
const ACTIVE_PER_NODE_MAX: usize = 4;

/// The schedule of one subject.
#[derive(Clone, Debug)]
pub struct BackupStatus<'a> {
    /// The data.
    pub subject: DataSubject,
    /// The policy that covers it.
    pub policy: &'a BackupPolicy,
    /// The time of the latest backup in the policy's repository.
    pub last: Option<TimeMs>,
    /// When the next attempt starts.
    pub next: TimeMs,
    /// Whether a backup is late by half a period, but at least a minute and at most six hours.
    pub is_overdue: bool,
}

impl State {
    /// The schedule of a subject, if the data exists and a policy covers it.
    pub fn backup_status(&self, subject: &DataSubject, now: TimeMs) -> Option<BackupStatus<'_>> {
        let policy = self
            .backup_policy_for(subject)
            .filter(|_| self.has_data(subject))?;
        let timing = &policy.timing;
        let last = self.backups_of(subject).iter().rfind(|it| {
            self.owns_backup(it) && it.key.repository == policy.repository && it.time <= now
        });
        let last = last
            .filter(|it| !it.is_final && !self.is_backup_lost(it))
            .filter(|it| !it.integrity.is_damaged || now.since(it.time) < REPLACEMENT_DELAY)
            .map(|it| it.time);
        let since = policy
            .updated
            .max(self.data_since(subject).unwrap_or_default())
            .min(now);
        let due = match (last.and(self.last_scheduled(subject, policy, now)), timing) {
            // A changed schedule runs at once, which tests its hook.
            (Some(_), BackupTiming::Every(_))
                if last < Some(policy.updated)
                    && policy.updated <= now
                    && self.has_room_on_demand(subject) =>
            {
                since
            }
            (Some(last), _) => timing.next_after(last).max(since),
            (None, BackupTiming::Every(_)) => since,
            (None, BackupTiming::Cron { .. }) => timing.next_after(since),
        };
        let attempt = self
            .backups
            .attempts
            .get(subject)
            .filter(|it| (due..=now).contains(&it.time));
        let next = attempt.map_or(due, |attempt| {
            let regular = timing.next_after(attempt.time);
            let backoff = Millis(MINUTE << attempt.count.saturating_sub(1).min(6));
            match attempt.error {
                Some(_) => regular.min(attempt.time.after(backoff)),
                None => regular,
            }
        });
        let grace = || (timing.next_after(due).since(due).0 / 2).clamp(MINUTE, 360 * MINUTE);
        let is_overdue = now > due && now.since(due).0 > grace();
        Some(BackupStatus {
            subject: subject.clone(),
            policy,
            last,
            next,
            is_overdue,
        })
    }

    fn last_scheduled(
        &self,
        subject: &DataSubject,
        policy: &BackupPolicy,
        now: TimeMs,
    ) -> Option<TimeMs> {
        self.backups_of(subject)
            .iter()
            .rev()
            .filter(|it| {
                self.owns_backup(it) && it.key.repository == policy.repository && it.time <= now
            })
            .take_while(|it| !it.is_final)
            .find(|it| !it.is_on_demand)
            .map(|it| it.time)
    }

    /// Whether a user caused this backup, by requesting it or by changing the schedule.
    pub fn is_backup_on_demand(&self, operation: &OperationRecord, subject: &DataSubject) -> bool {
        let now = operation.started.unwrap_or(operation.created);
        let due = |it: &DataSubject| {
            let policy = self.backup_policy_for(it)?;
            Some(
                policy
                    .timing
                    .next_after(self.last_scheduled(it, policy, now)?),
            )
        };
        // A group is backed up when any of its volumes is due.
        let is_early =
            due(subject).is_some() && operation.subjects.iter().filter_map(due).all(|it| now < it);
        !operation.automatic || is_early
    }

    /// When the data was created, or last moved, recovered or lost.
    pub fn data_since(&self, subject: &DataSubject) -> Option<TimeMs> {
        match subject {
            DataSubject::Volume(key) => Some(self.volume(key)?.since),
            DataSubject::Replica {
                namespace,
                workload,
                ..
            } => Some(self.workload_named(namespace, workload)?.created),
            DataSubject::Sandbox { .. } | DataSubject::Cluster => None,
        }
    }

    /// The schedules of all covered data. Reads every volume, unless there is no policy.
    pub fn backup_statuses(&self, now: TimeMs) -> Vec<BackupStatus<'_>> {
        if self.backups.policies.is_empty() {
            return Vec::new();
        }
        self.backup_subjects()
            .iter()
            .filter_map(|it| self.backup_status(it, now))
            .collect()
    }

    pub(super) fn backup_subjects(&self) -> BTreeSet<DataSubject> {
        let mut subjects = BTreeSet::from([DataSubject::Cluster]);
        subjects.extend(
            self.volumes()
                .filter(|it| !it.removing)
                .map(|it| DataSubject::Volume(it.key.clone())),
        );
        for disk in self
            .nodes()
            .flat_map(|node| &node.record().offers.storage.disks)
        {
            let workload = self
                .workload(disk.workload)
                .filter(|it| !it.deleting && disk.origin.is_some());
            subjects.extend(workload.map(|it| DataSubject::Replica {
                namespace: it.namespace.clone(),
                workload: it.name.clone(),
                slot: disk.slot,
            }));
        }
        subjects
    }

    /// The backups to request now, longest wait first, and the time at which the next is due.
    pub fn due_backups(&self, now: TimeMs) -> (Vec<OperationRequest>, Option<TimeMs>) {
        let mut due = self.backup_statuses(now);
        let next = due.iter().map(|it| it.next).filter(|it| *it > now).min();
        due.retain(|it| it.next <= now);
        due.sort_by_key(|it| it.next);
        let mut load = BTreeMap::<Option<NodeId>, usize>::new();
        for subject in self
            .active_operations()
            .filter_map(|it| it.subjects.first())
        {
            *load.entry(self.data_node(subject)).or_default() += 1;
        }
        let mut busy = BTreeSet::from_iter(self.backups.active_by_subject.keys().cloned());
        let mut requests = Vec::from_iter(self.due_cluster_refresh(now));
        busy.extend(requests.iter().flat_map(|it| it.subjects.iter().cloned()));
        for status in due {
            let node = self.data_node(&status.subject);
            let is_offline = node
                .and_then(|id| self.node(id))
                .is_some_and(|it| it.record().state == NodeState::Offline);
            let count = load.entry(node).or_default();
            if is_offline
                || *count >= ACTIVE_PER_NODE_MAX
                || self.backups.active.len() + requests.len() >= ACTIVE_MAX
            {
                continue;
            }
            let request = self.scheduled_backup(&status);
            if !request.subjects.iter().any(|it| busy.contains(it)) {
                *count += 1;
                busy.extend(request.subjects.iter().cloned());
                requests.push(request);
            }
        }
        (requests, next)
    }

    /// Includes the rest of the subject's group that has the same timing and repository.
    fn scheduled_backup(&self, status: &BackupStatus<'_>) -> OperationRequest {
        let repository = status.policy.repository.clone();
        let mut hook = status.policy.hook.clone();
        let mut subjects = Vec::new();
        for subject in self.backup_group(&status.subject) {
            let policy = self
                .backup_policy_for(&subject)
                .filter(|it| it.repository == repository && it.timing == status.policy.timing);
            match policy {
                Some(it) if it.hook.is_none() || it.hook == hook => subjects.push(subject),
                Some(it) if hook.is_none() => {
                    hook.clone_from(&it.hook);
                    subjects.insert(0, subject);
                }
                _ => {}
            }
        }
        let kind = match status.subject {
            DataSubject::Cluster => OperationKind::ClusterBackup { repository },
            _ => OperationKind::Backup { repository, hook },
        };
        OperationRequest {
            kind,
            subjects,
            automatic: true,
        }
    }

    pub(crate) fn backup_conditions(&self, now: TimeMs) -> Vec<Condition> {
        let key = |kind: ConditionKind, subject: &DataSubject| ConditionKey {
            namespace: subject.namespace(),
            ..kind.of(&subject.name())
        };
        let mut found = self.lost_repository_conditions();
        found.extend(self.outdated_backup_conditions(now));
        found.extend(self.uncovered_data_conditions());
        for status in self.backup_statuses(now).iter().filter(|it| it.is_overdue) {
            let message = match status.last {
                Some(time) => format!("the last backup is from {}", time.utc()),
                None if self.is_repository_lost(&status.policy.repository) => {
                    "the repository's node is not in the cluster".to_owned()
                }
                None => "no scheduled backup has been found in the repository".to_owned(),
            };
            found.push(key(ConditionKind::BackupOverdue, &status.subject).critical(message));
        }
        for (subject, attempt) in &self.backups.attempts {
            // Without a schedule, no later attempt would clear the condition.
            if let Some(error) = &attempt.error
                && self.has_data(subject)
                && (now.since(attempt.time) < Millis::DAY
                    || self.backup_policy_for(subject).is_some())
            {
                found.push(key(ConditionKind::BackupFailed, subject).warning(error));
            }
        }
        found
    }
}
