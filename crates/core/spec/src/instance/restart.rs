//! Restart policies, with Docker's names.

use prism_types::is_default;
use serde::{Deserialize, Serialize};

/// Which exits lead to a restart. No mode restarts an instance that the leader has stopped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RestartMode {
    /// No exit.
    #[default]
    Never,
    /// Every exit except a successful one. Failed starts and reboots count as failures.
    OnFailure,
    /// Every exit. Equivalent to `Always`, because a stop order also outlasts a daemon restart.
    UnlessStopped,
    /// Every exit.
    Always,
}

/// When a worker restarts an instance. The default is never.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RestartPolicy {
    /// Which exits lead to a restart.
    pub policy: RestartMode,
    /// Maximum number of restarts in total. `None` is unlimited.
    #[serde(skip_serializing_if = "is_default")]
    pub max_retries: Option<u32>,
    /// Restarts after a failed health check, even if `policy` is `Never`.
    #[serde(skip_serializing_if = "is_default")]
    pub on_unhealthy: bool,
}

impl RestartPolicy {
    /// A policy without a retry limit.
    pub const fn new(policy: RestartMode) -> Self {
        Self {
            policy,
            max_retries: None,
            on_unhealthy: false,
        }
    }

    /// Whether to restart after a run, given its outcome and the number of earlier restarts.
    pub fn allows_restart(&self, failed: bool, restarts: u32) -> bool {
        let applies = match self.policy {
            RestartMode::Never => false,
            RestartMode::OnFailure => failed,
            RestartMode::UnlessStopped | RestartMode::Always => true,
        };
        applies && self.max_retries.is_none_or(|limit| restarts < limit)
    }
}
