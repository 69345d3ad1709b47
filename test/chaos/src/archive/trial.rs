//! Compares a backup's restore with what Prism has reported about that backup.

/// The result of restoring a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreOutcome {
    /// The volume has exactly the files of this version.
    Version(u64),
    /// The restore reported success, but the files are not those of any version.
    Corrupted,
    /// The restore reported damaged or missing data, with this message.
    Failed(String),
}

/// One backup and its restore.
#[derive(Clone, Debug)]
pub struct RestoreTrial {
    /// The version that was backed up. Unknown for a scheduled backup.
    pub version: Option<u64>,
    /// Whether the backup was requested after Prism had found all damage.
    pub is_new: bool,
    /// Whether Prism listed the backup as damaged before the restore.
    pub is_marked: bool,
    /// The result of the restore.
    pub outcome: RestoreOutcome,
}

/// A backup that cannot be trusted.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupViolation {
    /// A restore reported success with other files than those that were backed up.
    #[error("the restore succeeded with the wrong files: {0:?}")]
    WrongFiles(RestoreOutcome),
    /// A new backup reported success, but is marked as damaged or does not restore.
    #[error("the new backup is damaged: {0:?}")]
    NewBackupDamaged(RestoreOutcome),
    /// An earlier backup does not restore, and was not marked.
    #[error("the backup was not marked as damaged, but does not restore: {0}")]
    Unmarked(String),
}

impl RestoreTrial {
    /// Checks the trial. A marked backup may restore, because a later backup can repair it.
    ///
    /// # Errors
    /// Returns the violation.
    pub fn check(self) -> Result<(), BackupViolation> {
        let has_failed = matches!(self.outcome, RestoreOutcome::Failed(_));
        match self.outcome {
            RestoreOutcome::Corrupted => Err(BackupViolation::WrongFiles(self.outcome)),
            RestoreOutcome::Version(found) if self.version.is_some_and(|it| it != found) => {
                Err(BackupViolation::WrongFiles(self.outcome))
            }
            _ if self.is_new && (has_failed || self.is_marked) => {
                Err(BackupViolation::NewBackupDamaged(self.outcome))
            }
            RestoreOutcome::Failed(message) if !self.is_marked => {
                Err(BackupViolation::Unmarked(message))
            }
            RestoreOutcome::Version(_) | RestoreOutcome::Failed(_) => Ok(()),
        }
    }
}
