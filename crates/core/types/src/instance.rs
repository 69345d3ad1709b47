//! The desired state of an instance, and the status that its worker reports.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{DriverStatus, PortStatus, RunReport, TimeMs, WorkloadReason};

/// The most blocked destinations that are reported for one instance.
pub const BLOCKED_MAX: usize = 8;

/// The state that the leader wants an instance to reach.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum DesiredState {
    /// Started, and restarted according to its restart policy.
    #[default]
    Running,
    /// Stopped, with its files kept.
    Stopped,
    /// Stopped, with its files removed.
    Deleted,
}

/// The result of an instance's health check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Health {
    /// The instance has no health check.
    #[default]
    Unchecked,
    /// No probe of the current run has passed yet, its ports are awaited, or its VM is booting.
    Starting,
    /// A probe has passed, and the failure limit has not been reached since.
    Healthy,
    /// The failure limit was reached. The worker stops the run, except during a slow start.
    Unhealthy,
}

impl Health {
    /// Whether a running instance with this health can do its work.
    pub const fn is_ready(self) -> bool {
        matches!(self, Self::Unchecked | Self::Healthy)
    }

    /// The name that clients see.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unchecked => "unchecked",
            Self::Starting => "starting",
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
        }
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The phase of an instance on its node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InstancePhase {
    /// The instance is running.
    Running {
        /// Start time of the current run.
        since: TimeMs,
    },
    /// A run exited or failed to start, and the next run has not started yet.
    Backoff {
        /// Report of the last run.
        last: RunReport,
        /// When the worker starts the next run.
        retry_at: TimeMs,
    },
    /// The last run has finished, and the worker will not restart it.
    Exited(RunReport),
    /// The instance is not running, and the node has no report for it.
    Gone,
}

impl InstancePhase {
    /// Whether only a new order can start the instance again.
    pub const fn is_final(&self) -> bool {
        matches!(self, Self::Exited(_) | Self::Gone)
    }
}

/// A worker's report on one instance. Each status replaces the previous one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceStatus {
    /// Generation of the last order that the worker accepted; 0 if unversioned.
    #[serde(default)]
    pub generation: u64,
    /// The current phase.
    pub phase: InstancePhase,
    /// Restarts since the leader last started the instance, including one that waits in backoff.
    #[serde(default)]
    pub restarts: u32,
    /// Health of the current run. After a run, `Unhealthy` means that the health check stopped it.
    #[serde(default)]
    pub health: Health,
    /// Why the health check is failing; empty if it is not.
    #[serde(default)]
    pub health_detail: String,
    /// Why the last run finished or failed to start.
    #[serde(default)]
    pub cause: Option<WorkloadReason>,
    /// Whether the current run is paused.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub paused: bool,
    /// The driver's report on the current run.
    #[serde(rename = "guest", default)]
    pub driver_status: Option<Box<DriverStatus>>,
    /// The ports of the current run, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ports: Option<Box<PortStatus>>,
    /// The run is unhealthy, but keeps running because it has not been healthy yet.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub slow_start: bool,
    /// The first destinations that the `network` rules blocked, in any run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocked: Vec<String>,
}

impl InstanceStatus {
    /// A status without restarts or a health check.
    pub const fn new(generation: u64, phase: InstancePhase) -> Self {
        Self {
            generation,
            phase,
            restarts: 0,
            health: Health::Unchecked,
            health_detail: String::new(),
            cause: None,
            paused: false,
            driver_status: None,
            ports: None,
            slow_start: false,
            blocked: Vec::new(),
        }
    }
}
