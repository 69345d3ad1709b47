//! Keeps each backup for as long as the schedule under which it was taken would.
//!
//! A submitter can change which policy covers a volume, or cause early runs, without editing any
//! schedule: by moving it between stacks, regrouping it or recreating it.

use prism_types::{Name, TimeMs};
use serde::{Deserialize, Serialize};

use super::retention::can_expire;
use crate::{
    BackupPolicy, BackupRecord, BackupRetention, BackupScope, BackupTiming, DataSubject, State,
};

/// The parts of a policy that determine when a backup expires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionTerms {
    scope: BackupScope,
    timing: BackupTiming,
    retention: BackupRetention,
}

impl State {
    /// The terms of a backup that starts now, or `None` if no policy covers it.
    pub fn retention_terms(
        &self,
        subject: &DataSubject,
        repository: &Name,
    ) -> Option<Box<RetentionTerms>> {
        let policy = self
            .backup_policy_for(subject)
            .filter(|it| it.repository == *repository)?;
        Some(Box::new(RetentionTerms {
            scope: policy.scope.clone(),
            timing: policy.timing.clone(),
            retention: policy.retention,
        }))
    }
}

/// Applies the terms of one subject's backups.
pub(super) struct TermsCheck<'a> {
    state: &'a State,
    policy: &'a BackupPolicy,
    /// The times of the scheduled backups, newest first.
    scheduled: &'a [TimeMs],
    /// When each timing is next due after each of those, cached because cron is slow to evaluate.
    due: Vec<(&'a BackupTiming, Vec<TimeMs>)>,
}

impl<'a> TermsCheck<'a> {
    pub(super) const fn new(
        state: &'a State,
        policy: &'a BackupPolicy,
        scheduled: &'a [TimeMs],
    ) -> Self {
        Self {
            state,
            policy,
            scheduled,
            due: Vec::new(),
        }
    }

    /// Whether a backup must stay although the subject's current policy would expire it.
    pub(super) fn protects(&mut self, backup: &'a BackupRecord) -> bool {
        let (state, policy) = (self.state, self.policy);
        // No other volume can be moved under a volume's own policy.
        if policy.is_set_by_operator && matches!(policy.scope, BackupScope::Subject(_)) {
            return self.keeps(backup, &policy.timing, policy.retention);
        }
        let Some(terms) = &backup.terms else {
            return true;
        };
        // Anyone can extend the original policy, but only an operator can shorten it.
        let original = state
            .backup_policy(&terms.scope)
            .filter(|it| it.repository == backup.key.repository);
        if original.is_some_and(|it| {
            !can_expire(backup, it.updated) || self.keeps(backup, &it.timing, it.retention)
        }) {
            return true;
        }
        original.is_none_or(|it| !it.is_set_by_operator)
            && self.keeps(backup, &terms.timing, terms.retention)
    }

    /// Counts only the newer backups that `timing` would have taken.
    fn keeps(
        &mut self,
        backup: &BackupRecord,
        timing: &'a BackupTiming,
        retention: BackupRetention,
    ) -> bool {
        let cached = self.due.iter().position(|it| it.0 == timing);
        let at = cached.unwrap_or(self.due.len());
        if cached.is_none() {
            let due = self.scheduled.iter().map(|it| timing.next_after(*it));
            self.due.push((timing, due.collect()));
        }
        let (mut times, mut due) = (vec![backup.time], timing.next_after(backup.time));
        for (time, next) in self.scheduled.iter().zip(&self.due[at].1).rev() {
            if *time >= due {
                times.push(*time);
                due = *next;
            }
        }
        times.reverse();
        retention.keeps(&times)[times.len() - 1]
    }
}
