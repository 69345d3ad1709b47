//! The part of an instance's state that survives a daemon restart.

use std::sync::Arc;

use prism_spec::{ImageRef, InstanceSpec, RestartMode, SandboxSpec};
use prism_types::{DesiredState, Health, InstanceId, InstancePhase, InstanceStatus, TimeMs};
use serde::{Deserialize, Serialize};

/// The journal record of an instance. Encode it with field names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedInstance {
    /// The instance.
    pub id: InstanceId,
    /// The spec of the order that last started the instance.
    pub spec: Arc<InstanceSpec>,
    /// Generation of the last accepted order.
    #[serde(default)]
    pub generation: u64,
    /// The state that the node is working towards.
    #[serde(default)]
    pub desired: DesiredState,
    /// Whether the instance has a complete disk.
    #[serde(default)]
    pub has_disk: bool,
    /// The exact image under that disk.
    #[serde(default)]
    pub pinned_image: Option<ImageRef>,
    /// `None` from a start order until its first run starts or fails.
    #[serde(default)]
    pub(crate) phase: Option<InstancePhase>,
    #[serde(default)]
    pub(crate) restarts: u32,
    /// Restarts since the last stable run, which determine the next delay.
    #[serde(default)]
    pub(crate) backoff_steps: u32,
    #[serde(default)]
    pub(crate) health: Health,
    #[serde(default)]
    pub(crate) health_detail: String,
    /// Start time of the last run that the driver reported as exited. Identifies replayed events.
    #[serde(default)]
    pub(crate) finished_run: Option<TimeMs>,
    /// The current run belongs to no current order. It is stopped and does not affect `phase`.
    #[serde(default)]
    pub(crate) run_abandoned: bool,
    /// The leader may have missed the final exit, so the next greeting includes it.
    #[serde(default)]
    pub(crate) exit_unconfirmed: bool,
}

impl SavedInstance {
    pub(crate) fn new(id: InstanceId, spec: Arc<InstanceSpec>) -> Self {
        Self {
            id,
            spec,
            generation: 0,
            desired: DesiredState::Running,
            has_disk: false,
            pinned_image: None,
            phase: None,
            restarts: 0,
            backoff_steps: 0,
            health: Health::Unchecked,
            health_detail: String::new(),
            finished_run: None,
            run_abandoned: false,
            exit_unconfirmed: false,
        }
    }

    /// Converts a legacy journal record, which was written once the disk existed and whose spec
    /// names the pinned image.
    pub fn from_legacy(id: InstanceId, spec: &SandboxSpec) -> Self {
        Self {
            has_disk: true,
            pinned_image: Some(spec.image.clone()),
            ..Self::new(id, Arc::new(InstanceSpec::from(spec)))
        }
    }

    /// The current status, or `None` while the first run is starting.
    pub fn status(&self) -> Option<InstanceStatus> {
        Some(InstanceStatus {
            generation: self.generation,
            phase: self.phase.clone()?,
            restarts: self.restarts,
            health: self.health,
            health_detail: self.health_detail.clone(),
        })
    }

    /// Whether the instance is starting, running or waiting for a restart.
    pub fn is_active(&self) -> bool {
        !self.phase.as_ref().is_some_and(InstancePhase::is_final)
    }

    /// Whether a run has started and not yet exited.
    pub fn is_running(&self) -> bool {
        matches!(self.phase, Some(InstancePhase::Running { .. }))
    }

    /// The pinned image, or the spec's if none is pinned.
    pub fn image(&self) -> &ImageRef {
        self.pinned_image.as_ref().unwrap_or(self.spec.image())
    }

    /// Whether the journal needs this record, given the record of the previous `Save`. Skipping the
    /// others leaves two writes for a sandbox that is created and deleted.
    pub fn needs_write(&self, previous: Option<&Self>) -> bool {
        if self.spec.restart.policy != RestartMode::Never {
            return true;
        }
        // Without a disk there is nothing to recover, and the leader repeats its order.
        let Some(previous) = previous.filter(|previous| previous.has_disk) else {
            return self.has_disk;
        };
        // Recovery repeats a deletion from its beginning.
        if [previous.desired, self.desired] == [DesiredState::Deleted; 2] {
            return false;
        }
        // Recovery learns of a start from the driver.
        let mut recovered = previous.clone();
        if previous.phase.is_none() && self.is_running() {
            recovered.phase.clone_from(&self.phase);
        }
        *self != recovered
    }

    /// Whether the current run has failed its health check.
    pub(crate) fn is_unhealthy(&self) -> bool {
        self.health == Health::Unhealthy && self.is_running()
    }

    pub(crate) fn reset_health(&mut self) {
        self.health = match self.spec.health {
            Some(_) => Health::Starting,
            None => Health::Unchecked,
        };
        self.health_detail.clear();
    }
}
