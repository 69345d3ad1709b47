//! Derives the conditions of data and backups that cannot be trusted.

use prism_types::{Condition, ConditionKey, ConditionKind, Millis, TimeMs};

use super::shrink;
use crate::{BackupKey, BackupRecord, DataSubject, PartCheck, State};

/// Checks are daily, so this long without one means that they hang or cannot keep up.
const UNCHECKED_MAX: Millis = Millis(7 * Millis::DAY.0);

fn key(kind: ConditionKind, subject: &DataSubject) -> ConditionKey {
    ConditionKey {
        namespace: subject.namespace(),
        ..kind.of(&subject.name())
    }
}

impl State {
    /// Warns if a backup is the latest only because later ones are damaged.
    pub fn damaged_successor_warning(&self, key: &BackupKey) -> Option<String> {
        let subject = &key.subject;
        let latest = self.latest_backup(subject).filter(|it| it.key == *key)?;
        let mut own = self.backups_of(subject).iter().rev();
        let newest = own.find(|it| it.cluster == latest.cluster)?;
        (newest.key != *key && newest.integrity.is_damaged).then(|| {
            format!(
                "the backup of {subject} from {} is damaged, so an earlier one was restored",
                newest.time.utc()
            )
        })
    }

    /// Warns if a backup is the latest, but from after the data shrank. A restored cluster does not
    /// know which shrinks were accepted, and so considers them all.
    pub fn shrunk_backup_warning(&self, key: &BackupKey) -> Option<String> {
        let subject = &key.subject;
        let latest = self.latest_backup(subject).filter(|it| it.key == *key)?;
        let earlier = self.backups_of(subject).iter().rev();
        let larger = earlier
            .filter(|it| it.cluster == latest.cluster && it.position() < latest.position())
            .take_while(|it| !it.is_final)
            .filter(|it| it.is_before_shrink || !self.owns_backup(it))
            .find(|it| shrink::has_shrunk(it, latest) && !it.integrity.is_damaged)?;
        Some(format!(
            "{subject} had shrunk from {} to {} bytes before this backup; to get its data from {}, run `{}`",
            larger.bytes,
            latest.bytes,
            larger.time.utc(),
            shrink::restore_command(larger)
        ))
    }

    pub(crate) fn trust_conditions(&self, now: TimeMs) -> Vec<Condition> {
        let mut found = Vec::new();
        for volume in self.volumes().filter(|it| it.is_rolled_back()) {
            let subject = DataSubject::Volume(volume.key.clone());
            let message = self.volume_loss(volume).explain();
            found.push(key(ConditionKind::VolumeRolledBack, &subject).critical(message));
        }
        for (subject, backups) in &self.backups.catalog {
            found.extend(self.damage_condition(subject, backups));
            found.extend(self.shrink_condition(subject));
        }
        for repository in self.repositories() {
            for check in self.checks_of(repository) {
                let subject = format!("{}/{} (check)", repository.name, check.path());
                let key = ConditionKind::BackupRepository.of(&subject);
                found.extend(check_problem(check, now).map(|it| key.warning(it)));
            }
        }
        found
    }

    fn damage_condition(&self, subject: &DataSubject, all: &[BackupRecord]) -> Option<Condition> {
        let damaged = all.iter().filter(|it| it.integrity.is_damaged).count();
        if damaged == 0 {
            return None;
        }
        let key = key(ConditionKind::BackupDamaged, subject);
        let message = format!(
            "{damaged} of its {} backups cannot be restored, and their repository frees no space while they exist; see `prismctl volume backups`",
            all.len()
        );
        let has_intact = self
            .latest_backup(subject)
            .is_some_and(|it| !it.integrity.is_damaged);
        Some(match has_intact {
            true => key.warning(message),
            false => key.critical(message),
        })
    }

    fn shrink_condition(&self, subject: &DataSubject) -> Option<Condition> {
        let kept = self
            .current_backups(subject)
            .filter(|it| it.is_before_shrink);
        let (before, latest) = (kept.last()?, self.current_backups(subject).next()?);
        shrink::has_shrunk(before, latest).then(|| {
            let message = format!("the data {}", shrink::describe(before, latest));
            key(ConditionKind::BackupShrank, subject).warning(message)
        })
    }
}

fn check_problem(check: &PartCheck, now: TimeMs) -> Option<String> {
    let mut problems = Vec::from_iter(check.problems());
    if check.findings.damaged_packs > 0 {
        problems.push(format!(
            "its storage has corrupted {} of its data files; check the disk or bucket",
            check.findings.damaged_packs
        ));
    }
    if let Some(last) = check.read.filter(|it| now.since(*it) > UNCHECKED_MAX) {
        problems.push(format!("it was last verified at {}", last.utc()));
    }
    (!problems.is_empty()).then(|| problems.join("; "))
}
