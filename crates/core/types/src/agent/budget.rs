//! Budgets and the usage that counts against them.

use serde::{Deserialize, Serialize};

use crate::{Millis, is_default};

/// Resources consumed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// CPU time.
    #[serde(rename = "c", default, skip_serializing_if = "is_default")]
    pub cpu_time: Millis,
    /// Time with a process.
    #[serde(rename = "w", default, skip_serializing_if = "is_default")]
    pub wall_time: Millis,
    /// Reported tokens.
    #[serde(rename = "t", default, skip_serializing_if = "is_default")]
    pub tokens: u64,
    /// Reported cost, in millionths.
    #[serde(rename = "m", default, skip_serializing_if = "is_default")]
    pub cost: u64,
}

impl Usage {
    /// The saturating sum.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    /// The saturating difference.
    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_sub)
    }

    fn combine(self, other: Self, op: fn(u64, u64) -> u64) -> Self {
        Self {
            cpu_time: Millis(op(self.cpu_time.0, other.cpu_time.0)),
            wall_time: Millis(op(self.wall_time.0, other.wall_time.0)),
            tokens: op(self.tokens, other.tokens),
            cost: op(self.cost, other.cost),
        }
    }
}

/// Limits on the usage of an agent, its descendants and their jobs. `None` is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Budget {
    /// CPU time.
    #[serde(rename = "c", default, skip_serializing_if = "is_default")]
    pub cpu_time: Option<Millis>,
    /// Time with a process.
    #[serde(rename = "w", default, skip_serializing_if = "is_default")]
    pub wall_time: Option<Millis>,
    /// Reported tokens.
    #[serde(rename = "t", default, skip_serializing_if = "is_default")]
    pub tokens: Option<u64>,
    /// Reported cost, in millionths.
    #[serde(rename = "m", default, skip_serializing_if = "is_default")]
    pub cost: Option<u64>,
}

impl Budget {
    /// Describes the first limit that `used` has reached.
    pub fn reached(&self, used: &Usage) -> Option<String> {
        fn check<T: PartialOrd + std::fmt::Display>(
            name: &str,
            used: T,
            limit: Option<T>,
        ) -> Option<String> {
            let limit = limit.filter(|limit| used >= *limit)?;
            Some(format!("the {name} budget is used up ({used} of {limit})"))
        }
        let units = |millionths: u64| millionths as f64 / 1e6;
        check("cpu_time", used.cpu_time, self.cpu_time)
            .or_else(|| check("wall_time", used.wall_time, self.wall_time))
            .or_else(|| check("tokens", used.tokens, self.tokens))
            .or_else(|| check("cost", units(used.cost), self.cost.map(units)))
    }

    /// Takes the limits that are not set from `other`.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            cpu_time: self.cpu_time.or(other.cpu_time),
            wall_time: self.wall_time.or(other.wall_time),
            tokens: self.tokens.or(other.tokens),
            cost: self.cost.or(other.cost),
        }
    }

    /// The compact form for records: `None` if no limit is set.
    pub fn boxed(self) -> Option<Box<Self>> {
        (!is_default(&self)).then(|| Box::new(self))
    }
}
