//! The catalog of complete backups. It is a cache of the repositories' contents.

use prism_types::{Bytes, Id, Name, Reason, Rejection, TimeMs};
use serde::{Deserialize, Serialize};

use crate::{DataFormat, DataSubject, State};

/// The most catalog entries that one command should add or remove.
pub const CATALOG_BATCH_MAX: usize = 100;
/// Beyond this, some of a subject's backups leave the catalog. They stay in their repository.
pub(super) const BACKUPS_PER_SUBJECT_MAX: usize = 1_000;

/// Identifies a backup.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BackupKey {
    /// The data that was backed up.
    pub subject: DataSubject,
    /// The repository that holds the backup.
    pub repository: Name,
    /// The restic snapshot ID, in hexadecimal.
    pub id: String,
}

/// `backups/SUBJECT/REPOSITORY/ID`: a complete backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRecord {
    /// Identifies the backup.
    pub key: BackupKey,
    /// The cluster that wrote it. Only that cluster expires it.
    pub cluster: Id,
    /// The operation that wrote it. The backups of one operation show the same instant.
    pub operation: Id,
    /// When the backup started, by the leader's clock. It has all earlier writes.
    pub time: TimeMs,
    /// The volume's size limit, or 0 for none.
    pub size_limit: Bytes,
    /// The total size of the files.
    pub bytes: u64,
    /// The number of files.
    pub files: u64,
    /// Whether this is the last backup of a volume that was since removed. A new volume with the
    /// same name never displaces it.
    pub is_final: bool,
    /// Whether it was taken outside the schedule's times. It never displaces another backup.
    #[serde(default)]
    pub is_on_demand: bool,
    /// The schedule that covered the data when the backup was taken.
    #[serde(default)]
    pub terms: Option<Box<crate::RetentionTerms>>,
    /// Higher than that of every earlier backup of the subject, whatever the clocks said. It is 0
    /// for backups from before data format 5.
    #[serde(default)]
    pub generation: u64,
    /// The [generation of the volume's copy](crate::VolumeRecord::generation), or 0 for a VM's
    /// disks. Set only if the node had stored this backup's generation with the files.
    #[serde(default)]
    pub volume_generation: Option<u64>,
    /// Whether the next backup was much smaller. Retention keeps this one until that is resolved.
    #[serde(default)]
    pub is_before_shrink: bool,
    /// The result of the repository's latest check.
    #[serde(default)]
    pub integrity: crate::BackupIntegrity,
}

impl BackupRecord {
    /// Sorts a subject's backups from the first to the latest.
    pub fn position(&self) -> (u64, TimeMs) {
        (self.generation, self.time)
    }
}

/// `backup-attempts/SUBJECT`: the latest backup of a subject, if it did not succeed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupAttempt {
    /// The data.
    pub subject: DataSubject,
    /// When the attempt ended.
    pub time: TimeMs,
    /// The number of consecutive unsuccessful attempts.
    pub count: u32,
    /// Why it failed. `None` if it was cancelled.
    pub error: Option<String>,
}

impl State {
    /// All backups, by subject and [position](BackupRecord::position).
    pub fn backups(&self) -> impl Iterator<Item = &BackupRecord> {
        self.backups.catalog.values().flatten()
    }

    pub(crate) fn backed_up_subjects(&self) -> impl Iterator<Item = &DataSubject> {
        self.backups.catalog.keys()
    }

    /// The backups of one subject, oldest first.
    pub fn backups_of(&self, subject: &DataSubject) -> &[BackupRecord] {
        self.backups
            .catalog
            .get(subject)
            .map(Vec::as_slice)
            .unwrap_or_default()
    }

    /// Looks up a backup.
    pub fn backup(&self, key: &BackupKey) -> Option<&BackupRecord> {
        self.backups_of(&key.subject)
            .iter()
            .find(|it| it.key == *key)
    }

    /// Whether this cluster wrote the backup.
    pub fn owns_backup(&self, backup: &BackupRecord) -> bool {
        backup.cluster == self.cluster().unwrap_or_default()
    }

    /// [`Self::latest_related_backup`], or else the newest backup of any cluster.
    pub fn latest_backup(&self, subject: &DataSubject) -> Option<&BackupRecord> {
        let all = self.backups_of(subject);
        // Unrelated clusters count their generations separately.
        self.latest_related_backup(subject)
            .or_else(|| all.iter().max_by_key(|it| it.time))
    }

    /// The generation of a backup that starts now, or 0 while older servers could write backups
    /// without one.
    pub fn next_backup_generation(&self, subject: &DataSubject) -> u64 {
        if self.data_format() < DataFormat::Turns {
            return 0;
        }
        // The count of events keeps rising after a volume and its repository have been removed.
        let known = self.last_backup_generation(subject);
        known.max(self.meta.events_next).saturating_add(1)
    }

    /// The highest generation that the catalog or a copy of the volume has.
    pub fn last_backup_generation(&self, subject: &DataSubject) -> u64 {
        let listed = self.backups_of(subject).last().map(|it| it.generation);
        let stored = match subject {
            DataSubject::Volume(key) => {
                self.volume_copies(key).map(|it| it.backup_generation).max()
            }
            _ => None,
        };
        listed.max(stored).unwrap_or(0)
    }

    /// The generation that a VM's disks stored for their latest backup, or 0. Disks that have a
    /// lower one have gone back in time.
    pub fn disk_backup_generation(&self, subject: &DataSubject) -> u64 {
        let latest = self
            .backups_of(subject)
            .iter()
            .rfind(|it| self.owns_backup(it));
        latest
            .filter(|it| !it.is_final && it.volume_generation.is_some())
            .map_or(0, |it| it.generation)
    }

    /// Finds a backup by a prefix of its ID, or else returns the latest.
    ///
    /// # Errors
    /// Fails if no backup matches, or several do.
    pub fn find_backup(
        &self,
        subject: &DataSubject,
        id: Option<&str>,
    ) -> Result<&BackupRecord, Rejection> {
        let missing = |message: String| Rejection::new(Reason::NotFound, message);
        let Some(id) = id else {
            return self
                .latest_backup(subject)
                .ok_or_else(|| missing(format!("{subject} has no backup")));
        };
        let mut matches = self
            .backups_of(subject)
            .iter()
            .filter(|it| !id.is_empty() && it.key.id.starts_with(id));
        let first = matches
            .next()
            .ok_or_else(|| missing(format!("{subject} has no backup {id:?}")))?;
        if matches.any(|it| it.key.id != first.key.id) {
            let message = format!("several backups of {subject} start with {id}; use a longer ID");
            return Err(Rejection::new(Reason::Invalid, message));
        }
        Ok(first)
    }

    /// The size limit of a volume that is created from a backup. A disk quota counts only limits,
    /// so under one, an unlimited volume gets the space that its files need, plus a quarter.
    pub fn restored_size(&self, backup: &BackupRecord) -> Bytes {
        let quota = backup
            .key
            .subject
            .namespace()
            .and_then(|it| self.namespace(&it)?.quota.disk);
        if backup.size_limit.0 > 0 || quota.is_none() {
            return backup.size_limit;
        }
        let needed = backup
            .bytes
            .saturating_add(backup.files.saturating_mul(4096));
        let mebibytes = (needed.saturating_add(needed / 4) >> 20) + 1;
        Bytes(mebibytes.saturating_mul(1 << 20))
    }

    /// Why the latest backup of a subject failed.
    pub fn backup_error(&self, subject: &DataSubject) -> Option<&str> {
        self.backups.attempts.get(subject)?.error.as_deref()
    }
}
