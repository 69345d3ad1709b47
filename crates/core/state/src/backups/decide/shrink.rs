//! Keeps the backup from before data shrank, until the data is back or a user accepts the change.

use prism_types::{Reason, Rejection};

use super::event;
use crate::backups::shrink::has_shrunk;
use crate::decide::draft::ChangeBuilder;
use crate::{BackupChange, BackupRecord, DataSubject, VolumeRecord};

fn set_kept(d: &mut ChangeBuilder<'_>, backup: &BackupRecord, is_before_shrink: bool) {
    d.push(BackupChange::Backup(Box::new(BackupRecord {
        is_before_shrink,
        ..backup.clone()
    })));
}

/// Compares new backups with their predecessors.
pub(super) fn compare(d: &mut ChangeBuilder<'_>, backups: &[BackupRecord]) {
    let state = d.state;
    for new in backups {
        let subject = &new.key.subject;
        for kept in state.current_backups(subject) {
            if kept.is_before_shrink && !has_shrunk(kept, new) {
                set_kept(d, kept, false);
            }
        }
        if let Some(before) = state.backup_before_shrink(new) {
            set_kept(d, before, true);
            let message = state.shrink_warning(new).unwrap_or_default();
            event(d, "backup.shrank", subject.namespace(), message);
        }
    }
}

/// Ends a hold if there is one. Accepting older files does not also accept a shrink.
pub(super) fn accept(d: &mut ChangeBuilder<'_>, subject: &DataSubject) -> Result<(), Rejection> {
    let state = d.state;
    if let DataSubject::Volume(key) = subject {
        let copies = state.volume_copies(key);
        let held: Vec<&VolumeRecord> = copies.filter(|it| it.is_rolled_back()).collect();
        if !held.is_empty() {
            crate::volumes::decide::rollback::accept(d, &held);
            return Ok(());
        }
    }
    // Only a refused backup shows that a VM's disks went back. Retention keeps the final backup.
    if matches!(subject, DataSubject::Replica { .. })
        && state.backup_error(subject).is_some()
        && state.disk_backup_generation(subject) > 0
    {
        d.changes.extend(super::catalog::mark_final(state, subject));
        let message = format!(
            "{subject} was accepted with its older disks {}",
            d.by_caller()
        );
        event(d, "volume.accepted", subject.namespace(), message);
        return Ok(());
    }
    let kept = state.backups_of(subject).iter();
    let kept = Vec::from_iter(kept.filter(|it| it.is_before_shrink));
    if kept.is_empty() {
        state.require_data_node(subject)?;
        let message = format!("{subject} has neither gone back in time nor shrunk");
        return Err(Rejection::new(Reason::WrongState, message));
    }
    kept.into_iter().for_each(|it| set_kept(d, it, false));
    let message = format!(
        "{subject} was accepted at its smaller size {}",
        d.by_caller()
    );
    event(d, "volume.accepted", subject.namespace(), message);
    Ok(())
}
