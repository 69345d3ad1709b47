//! Adds and removes repositories and policies.

use prism_types::{Millis, Name, NodeId, Reason, Rejection, TimeMs};

use super::{check_hook, event};
use crate::decide::draft::ChangeBuilder;
use crate::{
    AccessChange, BackupChange, BackupPolicy, BackupScope, DataSubject, RepositoryLocation,
    RepositoryRecord, SecretRecord, State,
};

const REPOSITORIES_MAX: usize = 64;

pub(super) fn put_repository(
    d: &mut ChangeBuilder<'_>,
    name: &Name,
    location: &RepositoryLocation,
    sealed: &[u8],
) -> Result<(), Rejection> {
    let (state, old) = (d.state, d.state.repository(name));
    if old.is_none() && state.repositories().count() >= REPOSITORIES_MAX {
        let message =
            format!("the limit of {REPOSITORIES_MAX} repositories is reached; remove one first");
        return Err(Rejection::new(Reason::LimitReached, message));
    }
    if let Some(other) = state
        .repositories()
        .find(|it| it.location == *location && it.name != *name)
    {
        let message = format!("{location} is already the repository {}", other.name);
        return Err(Rejection::new(Reason::Conflict, message));
    }
    let mut unverified_up_to = old.and_then(|old| old.unverified_up_to);
    if old.is_some_and(|old| old.location != *location) {
        check_idle(state, name)?;
        unverified_up_to = newest_backup_time(state, name);
    }
    let updated = state
        .repositories()
        .map(|it| it.updated.after(Millis(1)))
        .fold(d.now, TimeMs::max);
    let (namespace, secret) = RepositoryRecord::secret(name);
    d.push(AccessChange::Secret(SecretRecord {
        namespace,
        name: secret,
        sealed: sealed.to_vec(),
        updated,
        vault: None,
    }));
    d.push(BackupChange::Repository(Box::new(RepositoryRecord {
        name: name.clone(),
        location: location.clone(),
        created: old.map_or(updated, |old| old.created),
        updated,
        is_listed: false,
        unverified_up_to,
        restored_from: old.and_then(|old| old.restored_from.clone()),
        checks: old
            .filter(|old| old.location == *location)
            .map(|old| old.checks.clone())
            .unwrap_or_default(),
    })));
    event(d, "repository.set", None, format!("repository {name} set"));
    Ok(())
}

/// A node that takes a name may not have the repositories that were stored under it, so the leader
/// must list them again. A node that only reconnects changes nothing.
pub(crate) fn node_registered(d: &mut ChangeBuilder<'_>, id: NodeId, name: &Name) {
    let state = d.state;
    for old in state.repositories() {
        if matches!(&old.location, RepositoryLocation::Directory { node, .. } if node == name)
            && state.repository_node(&old.name) != Some(id)
        {
            let record = RepositoryRecord {
                // Invalidates cached keys, and any listing that started on the previous node.
                updated: old.updated.after(Millis(1)).max(d.now),
                is_listed: false,
                unverified_up_to: newest_backup_time(state, &old.name),
                ..old.clone()
            };
            d.push(BackupChange::Repository(Box::new(record)));
        }
    }
}

fn newest_backup_time(state: &State, repository: &Name) -> Option<TimeMs> {
    let backups = state
        .backups()
        .filter(|it| it.key.repository == *repository);
    backups.map(|it| it.time).max()
}

fn check_idle(state: &State, name: &Name) -> Result<(), Rejection> {
    let user = state
        .active_operations()
        .find(|it| it.kind.uses_repository(name));
    user.map_or(Ok(()), |it| {
        let message = format!(
            "the {} uses repository {name}; wait, or run: prismctl volume cancel {}",
            it.describe(),
            it.id
        );
        Err(Rejection::new(Reason::Conflict, message))
    })
}

pub(super) fn remove_repository(d: &mut ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
    let state = d.state;
    state.find_repository(Some(name.as_str()))?;
    if let Some(policy) = state.backup_policies().find(|it| it.repository == *name) {
        let message = format!(
            "the backup schedule of {} uses repository {name}; remove it first with `prismctl volume unschedule`",
            policy.scope
        );
        return Err(Rejection::new(Reason::Conflict, message));
    }
    check_idle(state, name)?;
    for backup in state.backups().filter(|it| it.key.repository == *name) {
        d.push(BackupChange::BackupRemoved(Box::new(backup.key.clone())));
    }
    let (namespace, secret) = RepositoryRecord::secret(name);
    d.push(AccessChange::SecretRemoved(namespace, secret));
    d.push(BackupChange::RepositoryRemoved(name.clone()));
    event(
        d,
        "repository.removed",
        None,
        format!("repository {name} removed; its files are kept"),
    );
    Ok(())
}

pub(super) fn mark_listed(d: &mut ChangeBuilder<'_>, name: &Name, updated: TimeMs) {
    if let Some(old) = d.state.repository(name).filter(|it| it.updated == updated) {
        let record = RepositoryRecord {
            is_listed: true,
            unverified_up_to: None,
            ..old.clone()
        };
        d.push(BackupChange::Repository(Box::new(record)));
    }
}

pub(super) fn put_policy(
    d: &mut ChangeBuilder<'_>,
    policy: &BackupPolicy,
) -> Result<(), Rejection> {
    let (state, scope) = (d.state, &policy.scope);
    let invalid = |message: String| Rejection::new(Reason::Invalid, message);
    policy.timing.check().map_err(invalid)?;
    policy.retention.check().map_err(invalid)?;
    check_hook(policy.hook.as_deref())?;
    if policy.retention.hourly > 0 {
        state.require_format(crate::DataFormat::Turns, "hourly retention rules")?;
    }
    state.find_repository(Some(policy.repository.as_str()))?;
    if let BackupScope::Subject(subject) = scope
        && policy.recover_after.is_some()
        && let Some(why) = state.automatic_recovery_obstacle(subject)
    {
        return Err(invalid(why));
    }
    let exists = match scope {
        BackupScope::Subject(DataSubject::Volume(key)) => state.volume(key).is_some(),
        BackupScope::Subject(DataSubject::Replica {
            namespace,
            workload,
            ..
        }) => state.workload_named(namespace, workload).is_some(),
        BackupScope::Subject(_) => {
            return Err(invalid(format!(
                "{scope} cannot have its own backup schedule"
            )));
        }
        BackupScope::Stack(namespace, name) => state.stack(namespace, name).is_some(),
        BackupScope::Cluster => true,
    };
    let hook_owner = d.actor.clone().filter(|_| policy.hook.is_some());
    let at = |updated: TimeMs| BackupPolicy {
        hook_owner: hook_owner.clone(),
        updated,
        ..policy.clone()
    };
    match state.backup_policy(scope) {
        Some(old) if *old == at(old.updated) => return Ok(()),
        None if !exists => {
            return Err(Rejection::new(
                Reason::NotFound,
                format!("there is no {scope}"),
            ));
        }
        _ => {}
    }
    d.push(BackupChange::Policy(Box::new(at(d.now))));
    let message = format!(
        "backups of {scope} to repository {} scheduled",
        policy.repository
    );
    event(d, "backup.scheduled", scope.namespace(), message);
    Ok(())
}

pub(super) fn pause_hook(d: &mut ChangeBuilder<'_>, scope: &BackupScope) {
    if let Some(old) = d.state.backup_policy(scope).filter(|it| it.hook.is_some()) {
        d.push(BackupChange::Policy(Box::new(BackupPolicy {
            hook_paused: true,
            ..old.clone()
        })));
    }
}

pub(super) fn remove_policy(
    d: &mut ChangeBuilder<'_>,
    scope: &BackupScope,
) -> Result<(), Rejection> {
    if d.state.backup_policy(scope).is_none() {
        let message =
            format!("{scope} has no backup schedule of its own; see `prismctl volume schedules`");
        return Err(Rejection::new(Reason::NotFound, message));
    }
    d.push(BackupChange::PolicyRemoved(scope.clone()));
    event(
        d,
        "backup.unscheduled",
        scope.namespace(),
        format!("the backup schedule of {scope} was removed"),
    );
    Ok(())
}
