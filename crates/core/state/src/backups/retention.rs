//! Selects the backups that a policy no longer keeps.

use prism_types::{Millis, TimeMs};
use serde::{Deserialize, Serialize};

use crate::{BackupKey, BackupPolicy, BackupScope, DataSubject, State};

/// How many backups to keep. A backup stays if any rule keeps it, and the newest always stays.
/// Periods are in UTC, and count only if they have a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRetention {
    /// The newest backups.
    pub last: u32,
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
            && self.daily >= other.daily
            && self.weekly >= other.weekly
            && self.monthly >= other.monthly
    }

    pub(super) fn check(self) -> Result<(), String> {
        let most = super::catalog::BACKUPS_PER_SUBJECT_MAX as u64 / 2;
        let total: u64 = [self.last, self.daily, self.weekly, self.monthly]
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

fn runs_more_often(new: &BackupPolicy, old: &BackupPolicy) -> bool {
    let count = old.retention.last.max(1);
    new.timing != old.timing && new.timing.shortest_span(count) < old.timing.shortest_span(count)
}

/// Infers a removed schedule's interval from its backups, allowing a tenth for late starts.
fn is_faster_than_history(new: &BackupPolicy, newest_first: &[TimeMs]) -> bool {
    let gaps = newest_first.windows(2).map(|it| it[0].since(it[1]).0);
    gaps.min()
        .is_some_and(|gap| new.timing.shortest_span(1) < gap - gap / 10)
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
            let backups = self.backups_of(subject).iter().rev().filter(|it| {
                self.owns_backup(it) && it.key.repository == next.repository && !it.is_final
            });
            let scheduled = Vec::from_iter(
                backups
                    .clone()
                    .filter(|it| !it.is_on_demand)
                    .map(|it| it.time),
            );
            let times = Vec::from_iter(backups.map(|it| it.time));
            !times.is_empty()
                && match old.filter(|it| it.repository == next.repository) {
                    Some(old) => {
                        !next.retention.covers(old.retention) || runs_more_often(next, old)
                    }
                    None => {
                        !next.retention.covers(BackupRetention::default())
                            || next.retention.keeps(&times).contains(&false)
                            || is_faster_than_history(next, &scheduled)
                    }
                }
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
        let kept = policy
            .retention
            .keeps(&Vec::from_iter(own.iter().map(|it| it.time)));
        // Scheduled backups are counted without the others.
        let scheduled = own.iter().filter(|it| !it.is_on_demand).map(|it| it.time);
        let mut kept_scheduled = policy
            .retention
            .keeps(&Vec::from_iter(scheduled))
            .into_iter();
        own.into_iter()
            .zip(kept)
            .map(|(it, is_kept)| match it.is_on_demand {
                true => (it, is_kept),
                false => (it, kept_scheduled.next().unwrap_or(true)),
            })
            .filter(|(it, is_kept)| !is_kept && !self.is_backup_in_use(&it.key))
            .map(|(it, _)| it.key.clone())
            .collect()
    }

    pub(super) fn is_backup_in_use(&self, key: &BackupKey) -> bool {
        self.active_operations()
            .any(|it| it.kind.sources().contains(key))
    }

    pub(super) fn has_data(&self, subject: &DataSubject) -> bool {
        *subject == DataSubject::Cluster || self.data_node(subject).is_some()
    }
}
