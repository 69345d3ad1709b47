//! Retention limits by age, count and size. Namespace settings override cluster settings, which override the defaults.

use prism_types::{Bytes, Millis, Name, TimeMs};
use serde::{Deserialize, Serialize};

use crate::State;

const DEFAULT_AGE: Millis = Millis(30 * Millis::DAY.0);
const DEFAULT_JOBS: u32 = 200_000;
const DEFAULT_SIZE: Bytes = Bytes(4 << 30);

/// What was said of keeping; `None` is not said, and the largest number is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// How long after its end.
    pub age: Option<Millis>,
    /// How many finished jobs.
    pub jobs: Option<u32>,
    /// How much of their specs, results and files.
    pub size: Option<Bytes>,
}

impl Retention {
    /// The age that also lifts the default count and size.
    pub const FOREVER: Millis = Millis(u64::MAX);

    /// This, and `other` where this says nothing.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            age: self.age.or(other.age),
            jobs: self.jobs.or(other.jobs),
            size: self.size.or(other.size),
        }
    }

    /// Reads an age as people write it: a time, or `forever`.
    ///
    /// # Errors
    /// What was expected.
    pub fn parse_age(text: &str) -> Result<Millis, String> {
        if text == "forever" {
            return Ok(Self::FOREVER);
        }
        // Elsewhere that is seconds; here it is meant as days, and what is removed is gone.
        if text.trim().parse::<f64>().is_ok() {
            return Err(format!(
                "expected a duration with a unit, such as {}d, or `forever`",
                text.trim()
            ));
        }
        match prism_types::parse_duration(text) {
            Ok(age) if age.0 >= 1_000 => Ok(age),
            Ok(_) => Err("expected at least 1s, or `forever`".to_owned()),
            Err(why) => Err(format!("{why}, or `forever`")),
        }
    }

    /// Reads a count or size; `none` gives `unlimited`.
    ///
    /// # Errors
    /// What was expected.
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

/// `retention`: the cluster's rule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionRecord {
    /// What its servers were told.
    pub rule: Retention,
    /// A cluster that kept everything until its upgrade goes on so until then, unless it is told an age.
    pub defaults_from: TimeMs,
    /// When it was restored from a backup, which is taken for what is in it: no age counts from before.
    pub restored: TimeMs,
}

impl RetentionRecord {
    /// The first one of a cluster.
    pub(crate) fn first(is_upgraded: bool, now: TimeMs) -> Self {
        Self {
            rule: Retention::default(),
            restored: TimeMs(0),
            defaults_from: TimeMs(u64::from(is_upgraded) * now.after(DEFAULT_AGE).0),
        }
    }
}

/// What holds for a namespace; `None` is no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// How long after its end.
    pub age: Option<Millis>,
    /// How many finished jobs.
    pub jobs: Option<u32>,
    /// How much of their specs, results and files.
    pub size: Option<Bytes>,
}

impl State {
    /// The cluster's rule, once a leader has set it.
    pub fn retention(&self) -> Option<&RetentionRecord> {
        self.retention.as_ref()
    }

    /// Whether what happened `at` is older than `age`.
    pub(crate) fn is_older(&self, at: TimeMs, age: Millis, now: TimeMs) -> bool {
        at.max(self.retention.unwrap_or_default().restored)
            .after(age)
            <= now
    }

    /// What holds in a namespace, or for what belongs to none.
    pub fn limits(&self, namespace: Option<&Name>, now: TimeMs) -> Limits {
        let own = namespace.and_then(|name| self.namespace(name));
        let own = own.map(|record| record.retention).unwrap_or_default();
        let rule = own.or(self.retention.unwrap_or_default().rule);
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
