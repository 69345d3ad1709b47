//! The stored conditions, and the timing of their changes.

use std::collections::BTreeMap;

use prism_types::{Condition, ConditionKey, ConditionKind, ConditionSeverity, Millis, TimeMs};
use serde::{Deserialize, Serialize};

use crate::{ClusterCommand, DataFormat, State};

/// A failure that a retry fixes within this time is not reported.
const RAISE_DELAY: u64 = 30_000;
const CLEAR_DELAY: u64 = 10_000;
/// A new leader's loops need time to run into the same failures again.
const TAKEOVER_GRACE: u64 = 60_000;
/// Messages can differ on every attempt, and each update costs a commit.
const MESSAGE_INTERVAL: u64 = 60_000;
/// Bounds the size of a commit. The next check continues.
const BATCH_MAX: usize = 200;

/// `conditions/DIGEST`: a condition that has been raised and not yet cleared.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConditionRecord {
    /// The latest report.
    pub condition: Condition,
    /// When the condition was raised.
    pub since: TimeMs,
}

impl State {
    /// The raised conditions, in key order.
    pub fn conditions(&self) -> impl Iterator<Item = &ConditionRecord> {
        self.conditions.values()
    }
}

/// These conditions follow from the state alone. They must not linger, because their advice
/// replaces or deletes data.
fn is_about_data(condition: &Condition) -> bool {
    use ConditionKind::{BackupDamaged, BackupShrank, VolumeRolledBack, VolumeUnavailable};
    let is = |kind: ConditionKind| condition.key.kind == kind.as_str();
    let is_lost = is(VolumeUnavailable) && condition.severity == ConditionSeverity::Critical;
    is_lost || is(VolumeRolledBack) || is(BackupDamaged) || is(BackupShrank)
}

/// Compares one leader's observations with the stored conditions.
#[derive(Debug, Default)]
pub struct ConditionTracker {
    /// Since when each key has differed from the state, and whether it was observed.
    differences: BTreeMap<(ConditionKey, bool), u64>,
}

impl ConditionTracker {
    /// Returns the command for the differences that have lasted long enough. `observed` holds all
    /// current problems, and `elapsed` is the time since this leader took over.
    pub fn update(
        &mut self,
        state: &State,
        observed: &[Condition],
        elapsed: Millis,
    ) -> Option<ClusterCommand> {
        if state.data_format() < DataFormat::Volumes {
            return None;
        }
        let observed: BTreeMap<_, _> = observed.iter().map(|it| (&it.key, it)).collect();
        let earlier = std::mem::take(&mut self.differences);
        let mut is_due = |key: &ConditionKey, is_observed: bool, delay: u64, is_allowed: bool| {
            let difference = (key.clone(), is_observed);
            let since = earlier.get(&difference).copied().unwrap_or(elapsed.0);
            let is_due = is_allowed && elapsed.0 >= since + delay;
            if !is_due {
                self.differences.insert(difference, since);
            }
            is_due
        };
        let (mut set, mut clear) = (Vec::new(), Vec::new());
        for (&key, &new) in &observed {
            let delay = match state.conditions.get(key).map(|it| &it.condition) {
                Some(old) if old == new => continue,
                Some(old) if is_about_data(old) => 0,
                Some(old) if old.severity >= new.severity => MESSAGE_INTERVAL,
                _ if new.severity == ConditionSeverity::Critical => 0,
                _ => RAISE_DELAY,
            };
            if is_due(key, true, delay, set.len() < BATCH_MAX) {
                set.push(new.clone());
            }
        }
        for (key, old) in &state.conditions {
            let (grace, delay) = match is_about_data(&old.condition) {
                true => (0, 0),
                false => (TAKEOVER_GRACE, CLEAR_DELAY),
            };
            let may_clear = elapsed.0 >= grace && clear.len() < BATCH_MAX;
            if !observed.contains_key(key) && is_due(key, false, delay, may_clear) {
                clear.push(key.clone());
            }
        }
        let has_changes = !set.is_empty() || !clear.is_empty();
        has_changes.then_some(ClusterCommand::UpdateConditions { set, clear })
    }
}
