//! API types for repositories, backups and backup schedules.

use prism_types::{Labels, Name, TimeMs};

/// The settings that a repository in a bucket can store.
pub const BUCKET_VARIABLES: &[&str] = &[
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_REGION",
    "AWS_DEFAULT_REGION",
    "AWS_ENDPOINT_URL",
    "AWS_ENDPOINT_URL_S3",
    "AWS_REQUEST_CHECKSUM_CALCULATION",
    "PRISM_BUCKET_ADDRESSING",
];

wire! {
    /// Request to add a repository or change its credentials.
    #[request]
    #[derive(Default)]
    pub struct RepositoryBody {
        /// `/DIR`, `node://NODE[/DIR]`, `s3://BUCKET[/PREFIX]` or `https://HOST/BUCKET[/PREFIX]`.
        pub location: String,
        /// Encrypts the backups. It is never returned.
        pub passphrase: String,
        /// A bucket's settings, such as `AWS_ACCESS_KEY_ID`. Default: each node's settings.
        pub variables: Option<Labels>,
    }

    /// A place where backups are stored.
    pub struct RepositoryView {
        /// Repository name.
        pub name: Name,
        /// Where its files are. Shown only to administrators.
        pub location: Option<String>,
        /// Whether it is used when a request names no repository.
        pub is_default: bool,
        /// Time at which it was added.
        pub created: TimeMs,
        /// Its checks. Shown only to callers who may start one.
        pub check: Option<RepositoryCheckView>,
    }

    /// Request to change a repository's passphrase.
    #[request]
    #[derive(Default)]
    pub struct PassphraseBody {
        /// The new passphrase. It is never returned.
        pub passphrase: String,
    }

    /// The progress and findings of a repository's checks.
    pub struct RepositoryCheckView {
        /// Whether a requested check has yet to finish.
        pub pending: bool,
        /// The backups that are being read, such as `namespace default`.
        pub phase: Option<String>,
        /// Bytes read in this phase, or else by the latest checks.
        pub bytes: u64,
        /// Bytes to read in this phase.
        pub total_bytes: Option<u64>,
        /// Time since which the backups of every namespace have had a check.
        pub checked: Option<TimeMs>,
        /// Number of corrupt data files. Their data may have been stored again.
        pub damaged_files: u64,
        /// Number of backups that cannot be restored.
        pub damaged_backups: u64,
        /// Other damage, and checks that failed.
        pub problems: Vec<String>,
    }

    /// A complete backup.
    pub struct BackupView {
        /// The restic snapshot ID.
        pub id: String,
        /// Volume name, or `WORKLOAD/REPLICA` for a VM's disks.
        pub volume: String,
        /// Namespace; `null` for the cluster's own data.
        pub namespace: Option<Name>,
        /// Repository that holds it.
        pub repository: Name,
        /// The backup has all writes before this time.
        pub time: TimeMs,
        /// Total size of the files.
        pub bytes: u64,
        /// Number of files.
        pub files: u64,
        /// Whether it is of a removed volume whose name is in use again.
        pub earlier_volume: bool,
        /// Whether its repository's node is gone, or it has not been found at a new node or location.
        pub repository_lost: bool,
        /// Orders a volume's backups, whatever the clocks said. Absent for those of earlier versions.
        pub generation: Option<u64>,
        /// All its data has been read back since this time.
        pub verified: Option<TimeMs>,
        /// Whether some of its data is missing or corrupt.
        pub damaged: Option<bool>,
        /// Whether retention keeps it because the next backup was much smaller.
        pub before_shrink: Option<bool>,
        /// Whether another cluster wrote it, such as a drill or the cluster that this one was restored from.
        pub other_cluster: Option<bool>,
    }

    /// The state of a volume's backups.
    pub struct BackupHealth {
        /// Time of the latest backup.
        pub last: Option<TimeMs>,
        /// Time of the next scheduled attempt.
        pub next: Option<TimeMs>,
        /// Whether a scheduled backup is late.
        pub overdue: bool,
        /// Time since which all data of one of the backups has been read back.
        pub verified: Option<TimeMs>,
        /// Why the latest attempt failed.
        pub error: Option<String>,
    }

    /// Request to schedule backups. Without any `keep` field, they default to 7, 24, 7, 4 and 6.
    #[request]
    #[derive(Default)]
    pub struct BackupScheduleBody {
        /// Interval, such as `6h`. Set either this or `cron`.
        pub every: Option<String>,
        /// Cron expression.
        pub cron: Option<String>,
        /// IANA time zone of `cron`. Default: `UTC`.
        pub time_zone: Option<String>,
        /// Repository name. Default: the default repository.
        pub repository: Option<String>,
        /// Keep this many of the newest backups.
        pub keep: Option<u32>,
        /// Keep the last backup of this many hours.
        pub keep_hourly: Option<u32>,
        /// Keep the last backup of this many days.
        pub keep_daily: Option<u32>,
        /// Keep the last backup of this many weeks.
        pub keep_weekly: Option<u32>,
        /// Keep the last backup of this many months.
        pub keep_monthly: Option<u32>,
        /// Shell command that first runs in a user of the volume. Needs permission to exec there.
        pub hook: Option<String>,
        /// Restore on another node once the volume's node has been offline this long.
        pub recover_after: Option<String>,
    }

    /// A backup schedule.
    pub struct BackupScheduleView {
        /// `volume`, `stack` or `cluster`.
        pub scope: String,
        /// Name of the volume or stack.
        pub name: Option<String>,
        /// Namespace of the volume or stack.
        pub namespace: Option<Name>,
        /// Repository name.
        pub repository: Name,
        /// Interval between backups.
        pub every_ms: Option<u64>,
        /// Cron expression.
        pub cron: Option<String>,
        /// Time zone of `cron`.
        pub time_zone: Option<String>,
        /// Number of newest backups kept.
        pub keep: u32,
        /// Number of hourly backups kept.
        pub keep_hourly: Option<u32>,
        /// Number of daily backups kept.
        pub keep_daily: u32,
        /// Number of weekly backups kept.
        pub keep_weekly: u32,
        /// Number of monthly backups kept.
        pub keep_monthly: u32,
        /// Command that runs before each backup. Shown only to callers who may set it.
        pub hook: Option<String>,
        /// Whether the schedule has a hook, even if `hook` is hidden.
        pub has_hook: Option<bool>,
        /// Delay before automatic recovery.
        pub recover_after_ms: Option<u64>,
    }
}

impl BackupScheduleView {
    /// The scope as text, such as `stack shop`.
    pub fn subject(&self) -> String {
        match &self.name {
            Some(name) => format!("{} {name}", self.scope),
            None => self.scope.clone(),
        }
    }

    /// When backups are due, such as `0 3 * * * (UTC)`.
    pub fn timing(&self) -> String {
        match (&self.cron, &self.time_zone) {
            (Some(cron), Some(zone)) => format!("{cron} ({zone})"),
            _ => format!("every {}", prism_types::Millis(self.every_ms.unwrap_or(0))),
        }
    }

    /// The retention rules as text, such as `7 newest, 4 weekly`.
    pub fn retention(&self) -> String {
        let rules = [
            (self.keep, "newest"),
            (self.keep_hourly.unwrap_or(0), "hourly"),
            (self.keep_daily, "daily"),
            (self.keep_weekly, "weekly"),
            (self.keep_monthly, "monthly"),
        ];
        let used = rules.iter().filter(|(count, _)| *count > 0);
        Vec::from_iter(used.map(|(count, rule)| format!("{count} {rule}"))).join(", ")
    }
}
