//! Updates the catalog of backups.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Reason, Rejection};

use crate::backups::catalog::BACKUPS_PER_SUBJECT_MAX;
use crate::decide::draft::ChangeBuilder;
use crate::{
    BackupChange, BackupKey, BackupRecord, Change, DataSubject, State, Visibility, VolumeChange,
    VolumeState, WorkloadRecord, WorkloadRecordChange,
};

/// A full catalog keeps this many of the oldest final backups, and as many of the newest.
const FINALS_KEPT: usize = BACKUPS_PER_SUBJECT_MAX / 8;

/// Adds backups that were found in a repository.
pub(super) fn add_listed(d: &mut ChangeBuilder<'_>, backups: &[BackupRecord]) {
    let mut backups = backups.to_vec();
    backups.retain(|it| !is_of_earlier_namespace(d.state, it));
    crate::volumes::decide::rollback::remember_backups(d, &backups);
    // An interrupted backup reaches the catalog only through a listing.
    let state = d.state;
    let is_latest = |new: &&BackupRecord| {
        let known = state.backups_of(&new.key.subject).last();
        state.owns_backup(new) && known.is_some_and(|it| it.position() < new.position())
    };
    super::shrink::compare(
        d,
        &Vec::from_iter(backups.iter().filter(is_latest).cloned()),
    );
    add(d, &backups);
}

/// A removed namespace's backups stay in the repository, and its name may go to another team.
fn is_of_earlier_namespace(state: &State, backup: &BackupRecord) -> bool {
    let name = backup.key.subject.namespace();
    let Some(namespace) = name.and_then(|it| state.namespace(&it)) else {
        return false;
    };
    // After a restore, an admin recreates the newer namespaces to reach their backups.
    let is_inherited = state.restore_point().is_some_and(|(_, point)| {
        point.clusters.contains(&backup.cluster) && namespace.created <= point.time
    });
    backup.time < namespace.created && (state.owns_backup(backup) || is_inherited)
}

pub(super) fn add(d: &mut ChangeBuilder<'_>, backups: &[BackupRecord]) {
    let (state, everything) = (d.state, Visibility::everything());
    let mut added = BTreeMap::<&DataSubject, Vec<&BackupRecord>>::new();
    for backup in backups {
        let key = &backup.key;
        if state.backup(key).is_none()
            && state.repository(&key.repository).is_some()
            && key
                .subject
                .namespace()
                .is_none_or(|it| state.find_namespace(it.as_str(), &everything).is_ok())
        {
            d.push(BackupChange::Backup(Box::new(backup.clone())));
            added.entry(&key.subject).or_default().push(backup);
        }
    }
    for (subject, mut all) in added {
        all.extend(state.backups_of(subject));
        all.sort_by_key(|it| {
            (
                it.is_final,
                state.owns_backup(it),
                it.is_before_shrink,
                !it.is_on_demand,
                it.position(),
            )
        });
        demote_surplus_finals(&mut all);
        for backup in &all[..all.len().saturating_sub(BACKUPS_PER_SUBJECT_MAX)] {
            remove(d, std::slice::from_ref(&backup.key));
        }
    }
}

/// Every removal of a volume leaves a final backup, so recreating it could displace all others.
/// Moves the surplus to the front of the eviction order, newest first.
fn demote_surplus_finals(order: &mut [&BackupRecord]) {
    let first = order.partition_point(|it| !it.is_final);
    order[first..].sort_by_key(|it| it.position());
    let (start, end) = (first + FINALS_KEPT, order.len().saturating_sub(FINALS_KEPT));
    if start < end {
        order[start..end].reverse();
        order[..end].rotate_left(start);
    }
}

pub(super) fn remove(d: &mut ChangeBuilder<'_>, keys: &[BackupKey]) {
    let state = d.state;
    for key in keys.iter().filter(|key| !state.is_backup_in_use(key)) {
        d.push(BackupChange::BackupRemoved(Box::new(key.clone())));
    }
}

pub(super) fn delete(d: &mut ChangeBuilder<'_>, key: &BackupKey) -> Result<(), Rejection> {
    let BackupKey { subject, id, .. } = key;
    if d.state.is_backup_in_use(key) {
        let message =
            format!("this backup of {subject} is being restored; see `prismctl volume operations`");
        return Err(Rejection::new(Reason::Conflict, message));
    }
    d.push(BackupChange::BackupRemoved(Box::new(key.clone())));
    let message = format!("backup {id:.12} of {subject} removed {}", d.by_caller());
    super::event(d, "backup.removed", subject.namespace(), message);
    Ok(())
}

/// Marks the last backup of each volume or VM that `changes` remove or abandon as final.
pub(crate) fn after_volume_removals(state: &State, changes: &[Change]) -> Vec<Change> {
    let (mut removed, mut kept) = (BTreeSet::new(), BTreeSet::new());
    let mut out: Vec<Change> = Vec::new();
    for change in changes {
        let (key, node) = match change {
            Change::Volume(VolumeChange::Removed(key, node)) => (key, *node),
            Change::Volume(VolumeChange::Put(it)) if it.state == VolumeState::Abandoned => {
                (&it.key, it.node)
            }
            Change::Volume(VolumeChange::Put(it)) if it.is_available() => {
                kept.insert(&it.key);
                continue;
            }
            Change::Workload(WorkloadRecordChange::Removed(id)) => {
                if let Some(workload) = state.workload(*id) {
                    out.extend(mark_disks_final(state, workload, 0, u32::MAX));
                }
                continue;
            }
            _ => continue,
        };
        if state.volume(key).is_some_and(|it| it.node == node) {
            removed.insert(key);
        }
    }
    for key in removed.difference(&kept) {
        out.extend(mark_final(state, &DataSubject::Volume(String::clone(key))));
    }
    // Removing a namespace drops its catalog entries, which must not come back.
    let drops_entries = |it: &Change| matches!(it, Change::Backup(BackupChange::BackupRemoved(_)));
    if !out.is_empty() && changes.iter().any(drops_entries) {
        out.clear();
    }
    out
}

/// Marks the last backups of the replicas from `first` to `last` as final.
pub(crate) fn mark_disks_final(
    state: &State,
    workload: &WorkloadRecord,
    first: u32,
    last: u32,
) -> Vec<Change> {
    let replica = |slot: u32| DataSubject::Replica {
        namespace: workload.namespace.clone(),
        workload: workload.name.clone(),
        slot,
    };
    let entries = state.backups.catalog.range(replica(first)..=replica(last));
    entries
        .flat_map(|(subject, _)| mark_final(state, subject))
        .collect()
}

pub(super) fn mark_final(state: &State, subject: &DataSubject) -> Vec<Change> {
    let (mut out, mut repositories) = (Vec::<Change>::new(), BTreeSet::new());
    for backup in state.backups_of(subject).iter().rev() {
        if state.owns_backup(backup) && repositories.insert(&backup.key.repository) {
            let record = BackupRecord {
                is_final: true,
                ..backup.clone()
            };
            out.push(BackupChange::Backup(Box::new(record)).into());
        }
    }
    if state.backups.attempts.contains_key(subject) {
        out.push(BackupChange::AttemptRemoved(subject.clone()).into());
    }
    out
}
