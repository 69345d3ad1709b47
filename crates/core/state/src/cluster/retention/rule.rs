//! Retention limits by age, count and size. Namespace settings override cluster settings, which override the defaults.

use prism_types::{Bytes, Millis, Name, TimeMs};
use serde::{Deserialize, Serialize};

use crate::State;

const DEFAULT_AGE: Millis = Millis(30 * Millis::DAY.0);
const DEFAULT_JOBS: u32 = 200_000;
const DEFAULT_SIZE: Bytes = Bytes(4 << 30);

/// A configured retention policy. `None` inherits the default, and a type's maximum value means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// How long to retain work after it finishes.
    pub age: Option<Millis>,
    /// Maximum number of finished jobs.
    pub jobs: Option<u32>,
    /// Maximum total size of finished jobs' specs, results and files.
    pub size: Option<Bytes>,
}

impl Retention {
    /// The age that also lifts the default count and size.
    pub const FOREVER: Millis = Millis(u64::MAX);

    /// Fills unset fields from `other`.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            age: self.age.or(other.age),
            jobs: self.jobs.or(other.jobs),
            size: self.size.or(other.size),
        }
    }

    /// Parses a count or size, mapping `none` to `unlimited`.
    ///
    /// # Errors
    /// Fails if the text is neither `none` nor a valid `T`.
    pub fn parse_limit<T>(text: &str, unlimited: T) -> Result<T, String>
    where
        T: std::str::FromStr<Err: std::fmt::Display>,
    {
        match text {
            "none" => Ok(unlimited),
            _ => text
                .parse()
                .map_err(|why| format!("{text:?}: {why}; or `none`")),
        }
    }
}

/// `retention`: the cluster's retention policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionRecord {
    /// The configured policy.
    pub rule: Retention,
    /// When the defaults take effect. An upgraded cluster retains everything until then, unless an age is configured.
    pub defaults_from: TimeMs,
    /// When the cluster was restored from a backup. Ages count from no earlier than this, so
    /// restored data does not expire immediately.
    pub restored: TimeMs,
}

impl RetentionRecord {
    /// Creates a cluster's initial record.
    pub(crate) fn initial(is_upgraded: bool, now: TimeMs) -> Self {
        Self {
            rule: Retention::default(),
            restored: TimeMs(0),
            defaults_from: TimeMs(u64::from(is_upgraded) * now.after(DEFAULT_AGE).0),
        }
    }
}

/// A namespace's effective retention limits. `None` means unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// How long to retain work after it finishes.
    pub age: Option<Millis>,
    /// Maximum number of finished jobs.
    pub jobs: Option<u32>,
    /// Maximum total size of finished jobs' specs, results and files.
    pub size: Option<Bytes>,
}

impl State {
    /// Returns the cluster's retention policy, once a leader has set it.
    pub fn retention(&self) -> Option<&RetentionRecord> {
        self.retention.as_ref()
    }

    /// Whether `age` has passed since both `at` and the last restore.
    pub(crate) fn is_older(&self, at: TimeMs, age: Millis, now: TimeMs) -> bool {
        at.max(self.retention.unwrap_or_default().restored)
            .after(age)
            <= now
    }

    /// Returns the effective limits for a namespace, or the cluster-wide limits for `None`.
    pub fn limits(&self, namespace: Option<&Name>, now: TimeMs) -> Limits {
        let overrides = namespace.and_then(|name| self.namespace(name));
        let overrides = overrides.map(|record| record.retention).unwrap_or_default();
        let rule = overrides.or(self.retention.unwrap_or_default().rule);
        let has_defaults = self.retention.is_some_and(|r| r.defaults_from <= now);
        let age = rule.age.or(has_defaults.then_some(DEFAULT_AGE));
        let age = age.filter(|age| *age != Retention::FOREVER);
        let jobs = rule.jobs.or(age.and(Some(DEFAULT_JOBS)));
        let size = rule.size.or(age.and(Some(DEFAULT_SIZE)));
        Limits {
            age,
            jobs: jobs.filter(|jobs| *jobs != u32::MAX),
            size: size.filter(|size| size.0 != u64::MAX),
        }
    }
}
