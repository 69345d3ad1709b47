//! The stored records of autoscaled pools and of the machines that they request from a provider, such as Slurm.

use prism_spec::PoolSpec;
use prism_types::{Millis, Name, NodeId, Resources, TimeMs, TokenId};
use serde::{Deserialize, Serialize};

/// Time limit for a provider's `create` call, including retries, measured from the machine's `Launch` command.
pub const CREATE_DEADLINE: Millis = Millis(120_000);

/// A pool, stored under `pools/NAME`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolRecord {
    /// The applied spec.
    pub spec: PoolSpec,
    /// Creation time. It is part of machine names, so that a recreated pool does not reuse a name.
    pub created: TimeMs,
    /// When the spec last changed.
    pub updated: TimeMs,
    /// The number of machines planned so far.
    pub planned: u64,
    /// Set while the pool requests no machines.
    pub pause: Option<PoolPause>,
    /// Whether the pool is removed once its machines are gone.
    pub deleting: bool,
    /// Failed attempts since a new machine last received work.
    pub failures: u32,
    /// The time and cause of the last failed attempt.
    pub last_failure: Option<(TimeMs, String)>,
    /// The provider's error message, while requests to list its machines fail.
    pub listing_error: Option<String>,
    /// Set while the provider is temporarily unable to supply machines. An older server ignores
    /// the field, and only retries sooner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deferral: Option<PoolDeferral>,
}

/// Attempts that yielded no machine although the provider did not refuse them. They slow a pool
/// down, but never pause it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolDeferral {
    /// The number of consecutive attempts.
    pub attempts: u32,
    /// When the last one was counted.
    pub at: TimeMs,
    /// The earliest time of the next one.
    pub until: TimeMs,
    /// The cause, including the provider's own message.
    pub message: String,
}

impl PoolDeferral {
    /// The longest delay that a provider can request.
    pub const DELAY_MAX: Millis = Millis(3_600_000);
}

/// Why a pool is paused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolPause {
    /// When the pool was paused.
    pub since: TimeMs,
    /// Whether failures paused the pool. Applying a changed spec then resumes it.
    pub automatic: bool,
    /// The cause, including the provider's own message.
    pub message: String,
}

impl PoolRecord {
    /// Consecutive failed attempts that pause a pool.
    pub const FAILURES_MAX: u32 = 3;

    /// The end of the delay that follows an unsuccessful attempt, if it is after `now`.
    pub fn backoff_until(&self, now: TimeMs) -> Option<TimeMs> {
        let (until, _) = self.backoff()?;
        (until > now).then_some(until)
    }

    /// The end and cause of the latest delay, unless the pool has recovered since.
    pub fn backoff(&self) -> Option<(TimeMs, &str)> {
        let deferred = self
            .deferral
            .as_ref()
            .map(|d| (d.until, d.message.as_str()));
        self.failure_backoff().max(deferred)
    }

    fn failure_backoff(&self) -> Option<(TimeMs, &str)> {
        let delay = match self.failures {
            0 => return None,
            1 => Millis(2_000),
            _ => Millis(10_000),
        };
        let (failed, why) = self.last_failure.as_ref()?;
        Some((failed.after(delay), why.as_str()))
    }

    /// Whether the pool may request machines now.
    pub fn can_grow(&self, now: TimeMs) -> bool {
        self.pause.is_none() && !self.deleting && self.backoff_until(now).is_none()
    }
}

/// A machine's lifecycle phase. A machine never returns to an earlier phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MachinePhase {
    /// The name is reserved, and the provider has not been called.
    Planned,
    /// The provider may have been called, and has not confirmed the machine.
    Requested,
    /// The provider has the machine, and its worker has not registered.
    Starting,
    /// The machine has joined the cluster as a node.
    Ready,
    /// The node finishes its tasks and accepts no others.
    Draining,
    /// The provider has not yet confirmed that the machine is gone.
    Removing,
}

impl MachinePhase {
    /// The name in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Planned => "PLANNED",
            Self::Requested => "REQUESTED",
            Self::Starting => "STARTING",
            Self::Ready => "READY",
            Self::Draining => "DRAINING",
            Self::Removing => "REMOVING",
        }
    }

    /// Whether the machine is expected to join.
    pub fn is_provisioning(self) -> bool {
        self < Self::Ready
    }
}

/// A machine of a pool, stored under `machines/POOL/NAME`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineRecord {
    /// The node's name, and the machine's tag at the provider.
    pub name: Name,
    /// The pool that owns the machine.
    pub pool: Name,
    /// The current lifecycle phase.
    pub phase: MachinePhase,
    /// When the phase began.
    pub since: TimeMs,
    /// When the machine was planned, and from `Requested` on, when it was requested.
    pub requested: TimeMs,
    /// The capacity that was requested.
    pub shape: Resources,
    /// When the provider's machine list becomes reliable for this machine. Absence from an earlier
    /// listing does not prove that it is gone.
    pub settles: TimeMs,
    /// The provider's id, such as a Slurm job id.
    pub provider_id: Option<String>,
    /// The machine's single-use join token.
    pub token: Option<TokenId>,
    /// Its node, from registration until the node is removed.
    pub node: Option<NodeId>,
    /// Since when the node has had no work.
    pub idle_since: Option<TimeMs>,
    /// Whether the node has ever received work.
    pub has_worked: bool,
    /// When the provider first accepted the machine's removal.
    pub removal_accepted: Option<TimeMs>,
    /// Why the machine is in this phase.
    pub message: String,
    /// The provider's message for the last failed call.
    pub error: Option<String>,
}

impl MachineRecord {
    /// A machine that was just planned.
    pub(crate) fn planned(name: Name, pool: &PoolRecord, now: TimeMs) -> Self {
        Self {
            name,
            pool: pool.spec.name.clone(),
            phase: MachinePhase::Planned,
            since: now,
            requested: now,
            shape: pool.spec.machine,
            settles: now,
            provider_id: None,
            token: None,
            node: None,
            idle_since: None,
            has_worked: false,
            removal_accepted: None,
            message: String::new(),
            error: None,
        }
    }

    /// Returns a copy of the record that entered `phase` at `now`.
    pub(crate) fn with_phase(&self, phase: MachinePhase, now: TimeMs, message: &str) -> Self {
        Self {
            phase,
            since: now,
            message: message.to_owned(),
            ..self.clone()
        }
    }
}
