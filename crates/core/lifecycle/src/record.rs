//! The part of an instance's state that survives a daemon restart.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_services::EndpointState;
use prism_spec::{
    ImageRef, InstanceSpec, NamedVolume, ReplicaIdentity, RestartMode, SandboxSpec,
    image_volume_name,
};
use prism_types::{
    BLOCKED_MAX, DesiredState, DriverStatus, Health, InstanceId, InstancePhase, InstanceStatus,
    PortCheck, PortStatus, RunReport, TimeMs, WorkloadReason,
};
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
    /// The workload, slot and revision of a workload's instance.
    #[serde(default)]
    pub replica: Option<ReplicaIdentity>,
    /// Whether the driver has paused the current run.
    #[serde(default)]
    pub paused: bool,
    /// The value of `paused` that a request waits for. Recovery repeats the driver call.
    #[serde(default)]
    pub pause_target: Option<bool>,
    /// The generation that the latest run was started with.
    #[serde(default)]
    pub(crate) run_generation: Option<u64>,
    /// Why the last run ended unexpectedly or failed to start.
    #[serde(default)]
    pub(crate) cause: Option<WorkloadReason>,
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
    /// Set while a dependency delays the next start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) waiting: Option<DependencyWait>,
    /// The driver's report on the current run.
    #[serde(rename = "guest", default, skip_serializing_if = "Option::is_none")]
    pub(crate) driver_status: Option<Box<DriverStatus>>,
    /// The ports that each run must open before it is ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port_check: Option<Box<PortCheck>>,
    /// The latest scan of the current run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ports: Option<Box<PortStatus>>,
    /// The run is unhealthy, but keeps running because it has not been healthy yet.
    #[serde(default, skip_serializing_if = "prism_types::is_default")]
    pub(crate) slow_start: bool,
    /// The ports are open or the health check has passed, and only the pages are outstanding.
    #[serde(default, skip_serializing_if = "prism_types::is_default")]
    pub(crate) awaits_pages: bool,
    /// The first destinations that the `network` rules blocked, in any run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocked: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DependencyWait {
    pub(crate) since: TimeMs,
    pub(crate) reason: String,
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
            replica: None,
            paused: false,
            pause_target: None,
            run_generation: None,
            cause: None,
            phase: None,
            restarts: 0,
            backoff_steps: 0,
            health: Health::Unchecked,
            health_detail: String::new(),
            finished_run: None,
            run_abandoned: false,
            exit_unconfirmed: false,
            waiting: None,
            driver_status: None,
            port_check: None,
            ports: None,
            slow_start: false,
            awaits_pages: false,
            blocked: Vec::new(),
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
            phase: self.reported_phase()?,
            restarts: self.restarts,
            health: self.health,
            health_detail: self.health_detail.clone(),
            cause: self.cause,
            paused: self.paused,
            driver_status: self.driver_status.clone().filter(|_| self.is_running()),
            ports: self.ports.clone().filter(|_| self.is_running()),
            slow_start: self.slow_start,
            blocked: self.blocked.clone(),
        })
    }

    fn reported_phase(&self) -> Option<InstancePhase> {
        let mut phase = self.phase.clone();
        if let Some(wait) = &self.waiting {
            let phase = phase.get_or_insert_with(|| InstancePhase::Backoff {
                last: RunReport::not_started(wait.since, ""),
                retry_at: wait.since,
            });
            if let InstancePhase::Backoff { last, .. } = phase {
                last.add_detail(&wait.reason);
            }
        }
        phase
    }

    /// The instance's readiness for traffic, which the node knows before the leader does.
    pub fn endpoint_state(&self) -> EndpointState {
        match self.health {
            _ if !self.is_running() => EndpointState::Pending,
            _ if self.must_stop() => EndpointState::Draining,
            Health::Healthy | Health::Unchecked => EndpointState::Ready,
            _ => EndpointState::Starting,
        }
    }

    pub(crate) fn must_stop(&self) -> bool {
        self.desired != DesiredState::Running || self.run_abandoned || self.is_unhealthy()
    }

    /// Whether the instance is starting, running or waiting for a restart.
    pub fn is_active(&self) -> bool {
        !self.phase.as_ref().is_some_and(InstancePhase::is_final)
    }

    /// Whether a run may write to the disk, now or after a restart.
    pub fn may_write(&self) -> bool {
        self.is_active() || self.run_abandoned
    }

    /// Whether a run has started and not yet exited.
    pub fn is_running(&self) -> bool {
        matches!(self.phase, Some(InstancePhase::Running { .. }))
    }

    /// The pinned image, or the spec's if none is pinned.
    pub fn image(&self) -> &ImageRef {
        self.pinned_image.as_ref().unwrap_or(self.spec.image())
    }

    /// The mount point and managed volume key of each of the image's `VOLUME` paths, parents first.
    pub fn image_volumes(&self) -> Vec<(&str, String)> {
        let (Some(workload), Some(replica)) = (&self.spec.name, &self.replica) else {
            return Vec::new();
        };
        let mut volumes = Vec::new();
        for path in self.spec.image_volumes() {
            let name = image_volume_name(workload, replica.slot, path);
            volumes.push((path, NamedVolume::key(&self.spec.namespace, &name, None)));
        }
        volumes.sort();
        volumes
    }

    /// The mount point and key of each writable managed volume, including the image's.
    pub fn managed_volumes(&self) -> Vec<(&str, String)> {
        let mut volumes = self.image_volumes();
        for volume in &self.spec.attached.volumes {
            if let Some(key) = &volume.managed
                && volume.read_only != Some(true)
            {
                volumes.push((volume.at.as_str(), key.clone()));
            }
        }
        volumes
    }

    /// The mount points of the volumes that get the image's files while they are empty.
    pub fn seeded_volumes(&self) -> Vec<&str> {
        let mut points = Vec::from_iter(self.managed_volumes().into_iter().map(|(at, _)| at));
        for volume in &self.spec.attached.volumes {
            if volume.no_copy || volume.sync.is_some() || volume.subpath.is_some() {
                points.retain(|at| *at != volume.at.as_str());
            }
        }
        points
    }

    /// Whether the journal needs this record, given the record of the previous `Save`. Skipping the
    /// others leaves two writes for a sandbox that is created and deleted.
    pub fn needs_write(&self, previous: Option<&Self>) -> bool {
        // Recovery repeats a deletion from its beginning.
        let continues_deletion = previous
            .is_some_and(|previous| [previous.desired, self.desired] == [DesiredState::Deleted; 2]);
        if self.spec.restart.policy != RestartMode::Never {
            return !continues_deletion;
        }
        // Without a disk there is nothing to recover, and the leader repeats its order.
        let Some(previous) = previous.filter(|previous| previous.has_disk) else {
            return self.has_disk;
        };
        if continues_deletion {
            return false;
        }
        // Recovery learns of a start from the driver.
        let mut recovered = previous.clone();
        if previous.phase.is_none() && self.is_running() {
            recovered.phase.clone_from(&self.phase);
        }
        *self != recovered
    }

    /// The ports that were open at the latest scan.
    pub fn open_ports(&self) -> BTreeSet<u16> {
        self.ports
            .as_ref()
            .map(|ports| ports.open.clone())
            .unwrap_or_default()
    }

    /// Adds the destinations that are new, up to the limit.
    pub(crate) fn add_blocked(&mut self, destinations: Vec<String>) {
        for destination in destinations {
            if self.blocked.len() < BLOCKED_MAX && !self.blocked.contains(&destination) {
                self.blocked.push(destination);
            }
        }
    }

    pub(crate) fn awaits_ports(&self) -> bool {
        self.health == Health::Starting
            && self.port_check.is_some()
            && !self.awaits_pages
            && self.spec.health_check().is_none()
    }

    /// Whether the current run must stop for failing its health check.
    pub(crate) fn is_unhealthy(&self) -> bool {
        self.health == Health::Unhealthy && self.is_running() && !self.slow_start
    }

    /// Whether this is a VM whose guest has not been ready in the current run.
    pub(crate) fn is_booting(&self) -> bool {
        self.spec.vm().is_some() && self.driver_status.as_ref().is_none_or(|guest| !guest.ready)
    }

    pub(crate) fn reset_health(&mut self) {
        self.health = match self.spec.health_check() {
            Some(_) => Health::Starting,
            None if self.is_booting() || self.port_check.is_some() => Health::Starting,
            None => Health::Unchecked,
        };
        self.health_detail.clear();
        self.slow_start = false;
        self.awaits_pages = false;
        self.ports = None;
    }
}
