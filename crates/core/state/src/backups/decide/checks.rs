//! Records the requests for repository checks, and their results.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Name, Rejection};

use super::event;
use crate::decide::draft::ChangeBuilder;
use crate::{
    BackupChange, BackupIntegrity, BackupKey, BackupRecord, CheckFindings, CheckKind, DataFormat,
    DataSubject, PartCheck, RepositoryRecord, State,
};

const PROBLEMS_MAX: usize = 10;
const PROBLEM_CHARS_MAX: usize = 500;

/// A copy of the record without the checks of removed namespaces.
fn current(state: &State, old: &RepositoryRecord) -> RepositoryRecord {
    RepositoryRecord {
        checks: state.checks_of(old).cloned().collect(),
        ..old.clone()
    }
}

fn part_mut<'a>(record: &'a mut RepositoryRecord, namespace: &Option<Name>) -> &'a mut PartCheck {
    let found = record
        .checks
        .iter()
        .position(|it| it.namespace == *namespace);
    let at = found.unwrap_or_else(|| {
        record.checks.push(PartCheck {
            namespace: namespace.clone(),
            ..PartCheck::default()
        });
        record.checks.len() - 1
    });
    &mut record.checks[at]
}

pub(super) fn request(d: &mut ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
    let state = d.state;
    state.require_format(DataFormat::Turns, "repository checks")?;
    let mut record = current(state, state.find_repository(Some(name.as_str()))?);
    let backups = state.backups().filter(|it| it.key.repository == *name);
    let mut parts = BTreeSet::from_iter(backups.map(|it| it.key.subject.namespace()));
    parts.extend(record.checks.iter().map(|it| it.namespace.clone()));
    parts.insert(None);
    for namespace in &parts {
        part_mut(&mut record, namespace).requested = Some(d.now);
    }
    d.push(BackupChange::Repository(Box::new(record)));
    let message = format!(
        "a check of repository {name} was requested {}",
        d.by_caller()
    );
    event(d, "repository.check_requested", None, message);
    Ok(())
}

pub(super) fn set_integrity(d: &mut ChangeBuilder<'_>, backups: &[(BackupKey, BackupIntegrity)]) {
    let (state, mut damaged) = (d.state, BTreeMap::<(&DataSubject, &Name), usize>::new());
    for (key, integrity) in backups {
        let Some(old) = state.backup(key).filter(|it| it.integrity != *integrity) else {
            continue;
        };
        if integrity.is_damaged && !old.integrity.is_damaged {
            *damaged.entry((&key.subject, &key.repository)).or_default() += 1;
        }
        d.push(BackupChange::Backup(Box::new(BackupRecord {
            integrity: *integrity,
            ..old.clone()
        })));
    }
    for ((subject, repository), count) in damaged {
        let message = format!(
            "damage in repository {repository} affects {count} of the backups of {subject}"
        );
        event(d, "backup.damaged", subject.namespace(), message);
    }
}

pub(super) fn finish(
    d: &mut ChangeBuilder<'_>,
    (name, namespace): &(Name, Option<Name>),
    kind: CheckKind,
    findings: &CheckFindings,
) {
    let state = d.state;
    let Some(mut record) = state.repository(name).map(|old| current(state, old)) else {
        return;
    };
    let part = part_mut(&mut record, namespace);
    let shorten = |text: &String| text.chars().take(PROBLEM_CHARS_MAX).collect::<String>();
    let new = CheckFindings {
        problems: findings
            .problems
            .iter()
            .take(PROBLEMS_MAX)
            .map(shorten)
            .collect(),
        error: findings.error.as_ref().map(shorten),
        ..*findings
    };
    if new.damaged_packs > part.findings.damaged_packs
        || new.problems.len() > part.findings.problems.len()
    {
        let message = format!(
            "a check found damage in {} of repository {name}",
            part.path()
        );
        event(d, "repository.damaged", None, message);
    }
    if kind != CheckKind::Repair && new.error.is_none() {
        part.read = Some(d.now);
    }
    // A later request may be about files that this check had already read.
    part.requested
        .take_if(|it| kind == CheckKind::Requested(*it));
    (part.finished, part.findings) = (Some(d.now), new);
    d.push(BackupChange::Repository(Box::new(record)));
}
