//! Holds the latest problems of background loops until the leader collects them.

use std::collections::BTreeMap;
use std::fmt::Display;

use parking_lot::Mutex;
use prism_types::{Condition, ConditionKey, TimeMs};

static NODE: ConditionSet = ConditionSet(Mutex::new(BTreeMap::new()));

/// The conditions of this node. Loops that run only on the leader use the leader's own set.
pub fn node_conditions() -> &'static ConditionSet {
    &NODE
}

/// Current problems by key.
#[derive(Debug, Default)]
pub struct ConditionSet(Mutex<BTreeMap<ConditionKey, Condition>>);

impl ConditionSet {
    /// Adds or replaces a condition.
    pub fn raise(&self, condition: Condition) {
        self.0.lock().insert(condition.key.clone(), condition);
    }

    /// Removes a condition, if it is present.
    pub fn clear(&self, key: &ConditionKey) {
        self.0.lock().remove(key);
    }

    /// Records the outcome of an attempt: an error is a warning until the next success.
    pub fn report<T, E: Display>(&self, key: ConditionKey, result: &Result<T, E>) {
        match result {
            Ok(_) => self.clear(&key),
            Err(error) => self.raise(key.warning(error)),
        }
    }

    /// Records whether a certificate is near its expiry. All times are Unix seconds.
    pub fn report_expiry(&self, key: ConditionKey, (from, until): (i64, i64), now: i64) {
        let time = |seconds: i64| TimeMs(u64::try_from(seconds).unwrap_or(0).saturating_mul(1_000));
        match key.clone().expiry((time(from), time(until)), time(now)) {
            Some(condition) => self.raise(condition),
            None => self.clear(&key),
        }
    }

    /// Whether there are no problems.
    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// All current problems.
    pub fn list(&self) -> Vec<Condition> {
        self.0.lock().values().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use prism_types::ConditionKind::{BucketUpload, NodeCertificate};

    use super::*;

    #[test]
    fn a_success_clears_only_its_own_condition() {
        let set = ConditionSet::default();
        set.report(BucketUpload.of("a"), &Err::<(), _>("denied"));
        set.report(BucketUpload.of("b"), &Err::<(), _>("denied"));
        set.report(BucketUpload.of("a"), &Ok::<_, String>(()));
        assert_eq!(set.list(), [BucketUpload.of("b").warning("denied")]);
    }

    #[test]
    fn a_renewal_clears_the_expiry() {
        let set = ConditionSet::default();
        set.report_expiry(NodeCertificate.of(""), (0, 100), 90);
        assert!(!set.is_empty());
        set.report_expiry(NodeCertificate.of(""), (90, 190), 90);
        assert!(set.is_empty());
    }
}
