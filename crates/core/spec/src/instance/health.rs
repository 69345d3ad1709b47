//! Health checks.

use prism_types::{Millis, is_default};
use serde::{Deserialize, Serialize};

/// One test of a running instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum HealthProbe {
    /// Passes if a GET request returns a status from 200 to 399.
    Http {
        /// Port inside the instance.
        port: u16,
        /// Request path, starting with `/`.
        path: String,
    },
    /// Passes if a connection is accepted.
    Tcp {
        /// Port inside the instance.
        port: u16,
    },
    /// Passes if this command exits with status 0 inside the instance.
    Command(Vec<String>),
}

/// A probe and its schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HealthCheck {
    /// The test to run.
    pub probe: HealthProbe,
    /// Time from the end of one probe to the start of the next.
    #[serde(default = "default_interval")]
    pub interval: Millis,
    /// A probe that takes this long has failed.
    #[serde(default = "default_timeout")]
    pub timeout: Millis,
    /// Consecutive failures that make the instance unhealthy.
    #[serde(default = "default_retries")]
    pub retries: u32,
    /// Time after each start in which failures are not counted.
    #[serde(default)]
    pub start_period: Millis,
    /// Time between probes until the first one passes or `start_period` ends.
    #[serde(default, skip_serializing_if = "is_default")]
    pub start_interval: Option<Millis>,
}

impl HealthCheck {
    /// A check with the default schedule.
    pub fn new(probe: HealthProbe) -> Self {
        Self {
            probe,
            interval: default_interval(),
            timeout: default_timeout(),
            retries: default_retries(),
            start_period: Millis(0),
            start_interval: None,
        }
    }
}

/// Replaces parts of a check's schedule. The fields are those of [`HealthCheck`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HealthSchedule {
    /// Replaces `interval`.
    #[serde(skip_serializing_if = "is_default")]
    pub interval: Option<Millis>,
    /// Replaces `timeout`.
    #[serde(skip_serializing_if = "is_default")]
    pub timeout: Option<Millis>,
    /// Replaces `retries`.
    #[serde(skip_serializing_if = "is_default")]
    pub retries: Option<u32>,
    /// Replaces `start_period`.
    #[serde(skip_serializing_if = "is_default")]
    pub start_period: Option<Millis>,
    /// Replaces `start_interval`.
    #[serde(skip_serializing_if = "is_default")]
    pub start_interval: Option<Millis>,
}

impl HealthSchedule {
    /// Returns `check` with the fields that are set here.
    pub fn applied_to(&self, check: HealthCheck) -> HealthCheck {
        HealthCheck {
            probe: check.probe,
            interval: self.interval.unwrap_or(check.interval),
            timeout: self.timeout.unwrap_or(check.timeout),
            retries: self.retries.unwrap_or(check.retries),
            start_period: self.start_period.unwrap_or(check.start_period),
            start_interval: self.start_interval.or(check.start_interval),
        }
    }
}

fn default_interval() -> Millis {
    Millis(10_000)
}

fn default_timeout() -> Millis {
    Millis(5_000)
}

fn default_retries() -> u32 {
    3
}
