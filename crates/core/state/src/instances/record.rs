//! The instance record, and the rules for how long a finished instance and its files are kept.

use core::net::Ipv4Addr;
use std::sync::Arc;

use prism_spec::{InstanceSpec, NamedVolume, ReplicaIdentity};
use prism_types::{
    AgentId, Bytes, DesiredState, DriverStatus, Health, InstanceId, InstanceRole, InstanceState,
    Millis, NodeId, OwnDatabase, PortStatus, Reason, TimeMs, WorkloadId, WorkloadReason,
    is_default,
};
use serde::{Deserialize, Serialize};

use crate::workloads::record::RevisionKey;

/// Limits the records of sandboxes and, separately, those of workload instances.
pub const INSTANCES_MAX: usize = 100_000;

/// How long a record is kept after deletion, and a sandbox's files after its lifetime.
pub(crate) const RETENTION: Millis = Millis(3_600_000);

/// The resource that an instance belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Parent {
    /// The instance is a sandbox, which its user manages directly.
    Sandbox,
    /// The instance is a replica of a workload.
    Workload {
        /// The workload.
        id: WorkloadId,
        /// The replica number, from 0. A replacement takes the same slot.
        slot: u32,
        /// The revision that the instance runs.
        revision: u64,
    },
    /// The instance is one run of an agent.
    Agent {
        /// The agent.
        id: AgentId,
        /// The queue that the run started from.
        queue: crate::StartQueue,
    },
    /// The instance runs one step of an image build. It is never pending. Since data format 4.
    Build {
        /// The build.
        id: prism_types::Id,
    },
}

impl Parent {
    /// The kind of resource, for messages and metric labels.
    pub fn noun(self) -> &'static str {
        match self {
            Self::Sandbox => "sandbox",
            Self::Workload { .. } => "workload",
            Self::Build { .. } => "build",
            Self::Agent { .. } => "agent",
        }
    }

    /// The agent, if the parent is one.
    pub fn agent(self) -> Option<AgentId> {
        match self {
            Self::Agent { id, .. } => Some(id),
            Self::Sandbox | Self::Build { .. } | Self::Workload { .. } => None,
        }
    }

    /// The workload, if the parent is one.
    pub fn workload(self) -> Option<WorkloadId> {
        self.revision_key().map(|(id, _)| id)
    }

    /// The position in the workload. Only [`InstanceRecord::replica`] includes the address.
    pub fn replica(self) -> Option<ReplicaIdentity> {
        match self {
            Self::Sandbox | Self::Build { .. } | Self::Agent { .. } => None,
            Self::Workload { id, slot, revision } => Some(ReplicaIdentity {
                workload: id,
                slot,
                revision,
                address: None,
                is_hook: false,
            }),
        }
    }

    pub(crate) fn revision_key(self) -> Option<RevisionKey> {
        match self {
            Self::Sandbox | Self::Build { .. } | Self::Agent { .. } => None,
            Self::Workload { id, revision, .. } => Some((id, revision)),
        }
    }
}

/// Ties a pending instance to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeAffinity {
    /// The instance waits for this node.
    Required(NodeId),
    /// The instance goes elsewhere only if this node cannot take it.
    Preferred(NodeId),
}

/// Why a run of a workload instance finished or failed to start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastExit {
    /// `None` if the program exited with code 0.
    pub reason: Option<Reason>,
    /// The cause in words.
    pub message: String,
}

/// Marks a paused sandbox, whose lifetime does not advance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SandboxPause {
    /// Replaces `expires` until the pause ends. `None` if the lifetime is unlimited.
    pub lifetime_left: Option<Millis>,
    /// When the pause began.
    pub since: TimeMs,
    /// Whether a request has set `lifetime_left` since the pause began.
    #[serde(default, skip_serializing_if = "is_default")]
    pub renewed: bool,
    /// Whether the sandbox waits to reserve the memory that it released. Since data format 5.
    #[serde(default, skip_serializing_if = "is_default")]
    pub waking: bool,
}

/// The databases of an app's replica that a request allows to be deleted with it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicaRelease {
    /// Set if a user accepted the loss of all of them: the workload's revision before that change.
    pub accepted_at: Option<u64>,
    /// The new volumes that take over its final files.
    pub volumes: Vec<NamedVolume>,
}

/// One long-lived thing on one node. `Spec` differs only in the stored form, which may omit it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct InstanceRecord<Spec = Arc<InstanceSpec>> {
    /// The instance.
    pub id: InstanceId,
    /// The resource that the instance belongs to.
    pub parent: Parent,
    /// What to run. All replicas of a workload revision share it.
    pub spec: Spec,
    /// The state to reach. It stays `Running` for a workload instance that exits or is lost.
    pub desired: DesiredState,
    /// Raised with each change of `desired`. Always 0 in the legacy data format.
    pub generation: u64,
    /// The last known state.
    pub state: InstanceState,
    /// The node that the instance is or was scheduled on.
    pub node: Option<NodeId>,
    /// Creation time.
    pub created: TimeMs,
    /// Start time of the latest run: by the node's clock for a sandbox, otherwise by the leader's.
    pub started: Option<TimeMs>,
    /// When the instance finished, or when it was deleted after that.
    pub finished: Option<TimeMs>,
    /// End of a sandbox's lifetime, or of the lease of an agent's lost process.
    pub expires: Option<TimeMs>,
    /// Why the instance is stopping, finished or in backoff.
    pub reason: Option<Reason>,
    /// The reason in words, or why the health check is failing.
    pub message: String,
    /// Restarts by the worker, including one that waits in backoff.
    pub restarts: u32,
    /// Health of the latest run.
    pub health: Health,
    /// When the worker starts the next run. Set only in backoff, when `state` is `Starting`.
    pub next_restart: Option<TimeMs>,
    /// The latest exit of a workload instance. `None` if the leader missed its report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_exit: Option<Box<LastExit>>,
    /// The purpose of a workload instance.
    #[serde(default, skip_serializing_if = "is_default")]
    pub role: InstanceRole,
    /// Where the scheduler must or should place the instance.
    #[serde(default, skip_serializing_if = "is_default")]
    pub affinity: Option<NodeAffinity>,
    /// The node that keeps the files of a stopped instance that is pending again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub disk_node: Option<NodeId>,
    /// Whether the instance is active on an offline node. It then uses no quota.
    #[serde(default, skip_serializing_if = "is_default")]
    pub disconnected: bool,
    /// Since when a workload instance has been ready, by the leader's clock.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ready_since: Option<TimeMs>,
    /// The cause of a workload instance's latest failure.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cause: Option<WorkloadReason>,
    /// Why the scheduler chose the node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub placement_note: String,
    /// Set while the node reports a running sandbox as paused. If the sandbox stops, this stays set
    /// until it runs again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pause: Option<SandboxPause>,
    /// The lifetime has expired, and the node has until `expires` to pause the sandbox.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pausing: bool,
    /// The address of a replica or hook on the service network.
    #[serde(default, skip_serializing_if = "is_default")]
    pub address: Option<Ipv4Addr>,
    /// The driver's report on the current run.
    #[serde(rename = "guest", default, skip_serializing_if = "Option::is_none")]
    pub driver_status: Option<Box<DriverStatus>>,
    /// The ports of a workload instance's latest run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ports: Option<Box<PortStatus>>,
    /// The run is unhealthy, but keeps running because it has not been healthy yet.
    #[serde(default, skip_serializing_if = "is_default")]
    pub slow_start: bool,
    /// The first destinations that the `network` rules blocked for a workload instance.
    #[serde(default, skip_serializing_if = "is_default")]
    pub blocked: Vec<String>,
    /// The databases that an app's replica had outside volumes when the leader last asked its node.
    /// `None` if the leader has not asked yet, or found none before the instance last finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub databases: Option<Box<[OwnDatabase]>>,
    /// Whether an app's replica has ever been ready, and so may have stored its visitors' data.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_been_ready: bool,
    /// Whether the replica was stopped instead of deleted, because it may have a database. Another
    /// replica can use its slot.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_set_aside: bool,
    /// The consent of the last request that would delete the replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<Box<ReplicaRelease>>,
}

impl InstanceRecord {
    /// The status of a running VM or microVM.
    pub fn guest(&self) -> Option<&DriverStatus> {
        self.driver_status.as_deref().filter(|it| it.has_guest())
    }

    /// The identity that the worker passes to a workload instance.
    pub fn replica(&self) -> Option<ReplicaIdentity> {
        Some(ReplicaIdentity {
            address: self.address,
            is_hook: self.role == InstanceRole::Hook,
            ..self.parent.replica()?
        })
    }

    /// Whether the program of a workload instance exited with code 0 and is not restarted.
    pub fn has_succeeded(&self) -> bool {
        self.desired == DesiredState::Running && self.state.is_final() && self.reason.is_none()
    }

    /// Whether the instance is a sandbox.
    pub fn is_sandbox(&self) -> bool {
        self.parent == Parent::Sandbox
    }

    /// Whether the instance belongs to a workload.
    pub fn is_workload(&self) -> bool {
        self.parent.workload().is_some()
    }

    /// Whether the instance is a run of an agent.
    pub fn is_agent(&self) -> bool {
        self.parent.agent().is_some()
    }

    /// Whether the instance was deleted. It may still be stopping.
    pub fn is_deleted(&self) -> bool {
        self.desired == DesiredState::Deleted
    }

    /// Whether the instance was deleted or set aside, and so never runs again.
    pub fn is_retired(&self) -> bool {
        self.is_deleted() || self.is_set_aside
    }

    /// Whether the instance should run, is running, and passes its health check if it has one.
    pub fn is_ready(&self) -> bool {
        self.desired == DesiredState::Running
            && self.state == InstanceState::Running
            && self.health.is_ready()
            && !self.disconnected
    }

    /// Whether the cluster stopped or lost this workload instance, rather than its program exiting.
    pub fn is_evicted(&self) -> bool {
        let by_cluster = matches!(
            self.reason,
            Some(Reason::Lost | Reason::NoPlacement | Reason::Cancelled)
        );
        self.desired == DesiredState::Stopped || (self.state.is_final() && by_cluster)
    }

    /// Whether the instance has finished and its node keeps its files.
    pub fn is_kept(&self) -> bool {
        self.state.is_final()
            && self.node.is_some()
            && self.started.is_some()
            && !self.is_deleted()
            && !self.is_agent()
    }

    /// The node on which this counts as an active, undeleted replica, with its revision.
    pub(crate) fn replica_location(&self) -> Option<(RevisionKey, NodeId)> {
        let counts =
            self.role == InstanceRole::Replica && !self.state.is_final() && !self.is_retired();
        self.parent.revision_key().zip(self.node).filter(|_| counts)
    }

    /// The disk quota that the instance uses while it is not running.
    pub(crate) fn kept_disk(&self) -> Bytes {
        Bytes(self.spec.resources.disk.0 * u64::from(self.is_kept()))
    }

    /// Whether this is a sandbox that its user stopped in order to start it again.
    pub fn is_parked(&self) -> bool {
        self.is_sandbox()
            && self.reason.is_none()
            && (self.is_kept() || self.state == InstanceState::Stopping)
    }

    /// Whether the instance counts against its namespace's quota of sandboxes.
    pub(crate) fn counts_as_sandbox(&self) -> bool {
        self.is_sandbox() && (!self.state.is_final() || self.is_parked())
    }

    /// Unless it is parked, a sandbox releases its name as soon as it begins to stop.
    pub(crate) fn holds_name(&self) -> bool {
        self.is_parked() || self.counts_as_sandbox() && self.state != InstanceState::Stopping
    }

    /// Whether this is a running sandbox that is paused.
    pub fn is_paused(&self) -> bool {
        self.pause.is_some() && self.state == InstanceState::Running
    }

    /// Whether this is a paused sandbox that waits for capacity in order to resume.
    pub fn is_waking(&self) -> bool {
        self.is_paused() && self.pause.is_some_and(|pause| pause.waking)
    }

    /// When the retention of a paused sandbox ends.
    pub fn paused_until(&self) -> Option<TimeMs> {
        Some(self.pause?.since.after(self.spec.pause.retention?))
    }

    /// When the instance expires or, if it has finished, when its record is removed.
    pub fn due(&self) -> Option<TimeMs> {
        let finished = self.finished.unwrap_or(self.created);
        match self.state {
            InstanceState::Stopping => None,
            // The agent controller removes the record.
            _ if self.is_agent() => None,
            _ if self.is_paused() => self.paused_until(),
            state if !state.is_final() => self.expires,
            // Without this record, the controller would fill the slot again.
            _ if !self.is_sandbox() && !self.is_deleted() => None,
            _ if self.is_kept() => self.files_kept_until(finished),
            _ => Some(finished.after(RETENTION)),
        }
    }
}
