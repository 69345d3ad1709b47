//! Selects the backups that a policy no longer keeps.

use prism_types::{Millis, TimeMs};
use serde::{Deserialize, Serialize};

use super::terms::TermsCheck;
use crate::{BackupKey, BackupPolicy, BackupRecord, BackupScope, BackupTiming, DataSubject, State};

/// On-demand backups never displace others, so more than this many of a subject are refused.
pub(super) const ON_DEMAND_MAX: usize = 250;
const HOUR_MS: u64 = 3_600_000;

/// How many backups to keep. A backup stays if any rule keeps it, and the newest always stays.
/// Periods are in UTC, and count only if they have a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRetention {
    /// The newest backups.
    pub last: u32,
    /// The last backup of this many hours. Since data format 5.
    #[serde(default)]
    pub hourly: u32,
    /// The last backup of this many days.
    pub daily: u32,
    /// The last backup of this many weeks, which start on Monday.
    pub weekly: u32,
    /// The last backup of this many months.
    pub monthly: u32,
}

impl Default for BackupRetention {
    fn default() -> Self {
        Self {
            last: 7,
            hourly: 24,
            daily: 7,
            weekly: 4,
            monthly: 6,
        }
    }
}

impl BackupRetention {
    /// Whether each backup is kept. `times` is sorted newest first.
    pub fn keeps(self, times: &[TimeMs]) -> Vec<bool> {
        let mut kept = Vec::from_iter((0..times.len()).map(|at| at < self.last.max(1) as usize));
        let mut keep = |count: u32, same_period: &dyn Fn(TimeMs, TimeMs) -> bool| {
            let newest =
                (0..times.len()).filter(|&at| at == 0 || !same_period(times[at - 1], times[at]));
            newest.take(count as usize).for_each(|at| kept[at] = true);
        };
        keep(self.hourly, &|a, b| a.0 / HOUR_MS == b.0 / HOUR_MS);
        let day = |time: TimeMs| time.0 / Millis::DAY.0;
        keep(self.daily, &|a, b| day(a) == day(b));
        // Day 0 was a Thursday.
        keep(self.weekly, &|a, b| (day(a) + 3) / 7 == (day(b) + 3) / 7);
        keep(self.monthly, &|a: TimeMs, b: TimeMs| {
            a.utc_month() == b.utc_month()
        });
        kept
    }

    fn covers(self, other: Self) -> bool {
        self.last >= other.last
            && self.hourly >= other.hourly
            && self.daily >= other.daily
            && self.weekly >= other.weekly
            && self.monthly >= other.monthly
    }

    pub(super) fn check(self) -> Result<(), String> {
        let most = super::catalog::BACKUPS_PER_SUBJECT_MAX as u64 / 2;
        let total: u64 = [
            self.last,
            self.hourly,
            self.daily,
            self.weekly,
            self.monthly,
        ]
        .into_iter()
        .map(u64::from)
        .sum();
        match (1..=most).contains(&total) {
            true => Ok(()),
            false => Err(format!(
                "a schedule must keep 1 to {most} backups in total, not {total}"
            )),
        }
    }
}

/// Even an equally frequent cron expression can bring the next backup forward, again and again.
fn may_run_sooner(new: &BackupTiming, old: &BackupTiming) -> bool {
    match (new, old) {
        (BackupTiming::Every(new), BackupTiming::Every(old)) => new.0 < old.0,
        _ => new != old,
    }
}

/// Whether a policy that last changed at `updated` can expire the backup.
pub(super) fn can_expire(backup: &BackupRecord, updated: TimeMs) -> bool {
    !backup.is_on_demand || backup.time >= updated
}

impl State {
    /// The data whose existing backups would expire sooner if `scope` had the policy `new`, or none.
    pub fn shortened_retention(
        &self,
        scope: &BackupScope,
        new: Option<&BackupPolicy>,
    ) -> Vec<DataSubject> {
        let mut subjects = self.data_in_scope(scope);
        subjects.retain(|subject| {
            let old = self.backup_policy_for(subject);
            // Narrower scopes sort first.
            if old.is_some_and(|it| it.scope < *scope) {
                return false;
            }
            let next = new.or_else(|| match scope {
                BackupScope::Subject(_) => self.inherited_policy(subject),
                BackupScope::Stack(..) => self.backup_policy(&BackupScope::Cluster),
                BackupScope::Cluster => None,
            });
            let Some(next) = next else {
                return false;
            };
            // A new policy will be newer than every existing backup.
            let updated = new.map_or(next.updated, |_| TimeMs(u64::MAX));
            let has_backups = self.backups_of(subject).iter().any(|it| {
                self.owns_backup(it)
                    && it.key.repository == next.repository
                    && !it.is_final
                    && can_expire(it, updated)
            });
            // Backups that no policy covers never expire, so any policy shortens their retention.
            let old = old.filter(|it| it.repository == next.repository);
            let exposes_backups = |old: &BackupPolicy| {
                self.backups_of(subject)
                    .iter()
                    .any(|it| can_expire(it, updated) && !can_expire(it, old.updated))
            };
            has_backups
                && old.is_none_or(|old| {
                    !next.retention.covers(old.retention)
                        || may_run_sooner(&next.timing, &old.timing)
                        || exposes_backups(old)
                })
        });
        subjects
    }

    /// This cluster's backups of a subject that its policy no longer keeps. Nothing expires while
    /// the data itself is missing.
    pub fn expired_backups(&self, subject: &DataSubject, now: TimeMs) -> Vec<BackupKey> {
        let Some(policy) = self
            .backup_policy_for(subject)
            .filter(|_| self.has_data(subject))
        else {
            return Vec::new();
        };
        // Backups from before the clock was set back must not displace newer ones.
        let own = Vec::from_iter(self.backups_of(subject).iter().rev().filter(|it| {
            self.owns_backup(it)
                && it.key.repository == policy.repository
                && !it.is_final
                && it.time <= now
        }));
        // Only newer scheduled backups that can be restored count against a backup.
        let counts = |it: &BackupRecord| !it.is_on_demand && !it.integrity.is_damaged;
        let scheduled = Vec::from_iter(own.iter().filter(|it| counts(it)).map(|it| it.time));
        let kept = policy.retention.keeps(&scheduled);
        let (mut newer, mut expired) = (0_usize, Vec::new());
        let mut terms = TermsCheck::new(self, policy, &scheduled);
        for backup in own {
            let is_kept = if counts(backup) {
                newer += 1;
                kept[newer - 1]
            } else {
                let mut times = scheduled[..newer].to_vec();
                times.push(backup.time);
                policy.retention.keeps(&times)[newer]
            };
            if !is_kept
                && !backup.is_before_shrink
                && can_expire(backup, policy.updated)
                && !terms.protects(backup)
                && !self.is_backup_in_use(&backup.key)
            {
                expired.push(backup.key.clone());
            }
        }
        expired
    }

    /// Whether another on-demand backup fits, counting those that are not yet finished.
    pub(super) fn has_room_on_demand(&self, subject: &DataSubject) -> bool {
        let stored = self
            .backups_of(subject)
            .iter()
            .filter(|it| it.is_on_demand && self.owns_backup(it));
        let pending = self
            .operations_on(subject)
            .filter(|it| !it.automatic && it.kind.target_repository().is_some());
        stored.count() + pending.count() < ON_DEMAND_MAX
    }

    pub(super) fn is_backup_in_use(&self, key: &BackupKey) -> bool {
        self.active_operations()
            .any(|it| it.kind.sources().contains(key))
    }

    pub(super) fn has_data(&self, subject: &DataSubject) -> bool {
        *subject == DataSubject::Cluster || self.data_node(subject).is_some()
    }
}
