//! Notices a backup that is much smaller than the one before it. The data may have been deleted by
//! mistake, and retention would then replace every good backup with an empty one.

use crate::{BackupRecord, DataSubject, State};

/// Smaller losses are ordinary in small volumes, such as a journal that was removed.
const LOST_BYTES_MIN: u64 = 64 << 10;

/// Whether the data has lost all its bytes, or more than half.
pub(super) fn has_shrunk(before: &BackupRecord, after: &BackupRecord) -> bool {
    let lost = before.bytes.saturating_sub(after.bytes);
    lost > after.bytes && (lost >= LOST_BYTES_MIN || after.bytes == 0)
}

impl State {
    /// The backup that the next one, `new`, is much smaller than. The cluster's own data shrinks
    /// whenever retention deletes jobs, so it is not compared.
    pub(super) fn backup_before_shrink(&self, new: &BackupRecord) -> Option<&BackupRecord> {
        self.current_backups(&new.key.subject)
            .find(|it| it.key.repository == new.key.repository && it.key != new.key)
            .filter(|it| new.key.subject != DataSubject::Cluster && has_shrunk(it, new))
    }

    /// Warns about a backup that is about to be added.
    pub fn shrink_warning(&self, new: &BackupRecord) -> Option<String> {
        let before = self.backup_before_shrink(new)?;
        Some(format!("{} {}", new.key.subject, describe(before, new)))
    }
}

pub(super) fn describe(before: &BackupRecord, after: &BackupRecord) -> String {
    format!(
        "shrank from {} to {} bytes, so the backup from {} is kept; run `{}`, or confirm the change with `prismctl volume accept {}`",
        before.bytes,
        after.bytes,
        before.time.utc(),
        restore_command(before),
        before.key.subject.name()
    )
}

pub(super) fn restore_command(backup: &BackupRecord) -> String {
    let (name, id) = (backup.key.subject.name(), &backup.key.id);
    format!("prismctl volume restore {name} --backup {id:.12}")
}
