//! API types for workloads and their instances.

mod blocked;
mod change;
mod edit;
mod instance;
mod network;
mod plan;
mod revision;
mod tag;

use prism_types::{Labels, Reason, Resources, TimeMs, TokenId, WorkloadId, WorkloadReason};
use serde_json::Value;

pub use change::{RollbackBody, ScaleBody, image_pulling};
pub use edit::{
    EditedWorkload, NewMount, NewRoute, WorkloadEditBody, WorkloadEditPlan, WorkloadSource,
};
pub use instance::{InstanceView, LastExitView, ReplicaState, SetAsideView};
pub use network::{CertificateState, CertificateView, ListenerError, RouteView};
pub use plan::{PlanAction, PlannedNode, PublishedPortView, WorkloadPlan};
pub use revision::{FieldChangeView, RevisionView, RolloutFailureView, RolloutView};
pub use tag::WorkloadTag;

/// Maximum length of [`WorkloadView::instances`] and [`WorkloadPlan::nodes`].
pub const INLINE_ITEMS_MAX: usize = 100;

words! {
    /// Summary of a workload's instances.
    pub enum WorkloadState {
        /// An instance of the current revision is waiting for a node.
        Pending = "PENDING",
        /// Instances are starting, or have not passed their health check yet.
        Starting = "STARTING",
        /// A rollout or rollback is in progress, or surplus instances are still active.
        Updating = "UPDATING",
        /// Every replica that has not completed is ready and has the current revision.
        Running = "RUNNING",
        /// An instance of the current revision is restarting, unhealthy, disconnected or failed.
        Degraded = "DEGRADED",
        /// No instance is active: the workload was stopped, `replicas` is 0, or all have exited
        /// successfully.
        Stopped = "STOPPED",
        /// All instances have exited, at least one has failed, and none will be restarted.
        Failed = "FAILED",
        /// The workload will be removed once its instances have stopped.
        Deleting = "DELETING",
    }
}

impl WorkloadState {
    /// Whether the last change has taken effect or has run into a failure.
    pub const fn is_settled(self) -> bool {
        matches!(
            self,
            Self::Running | Self::Degraded | Self::Stopped | Self::Failed
        )
    }
}

impl WorkloadView {
    /// Why the volumes of a workload that is being deleted cannot be removed.
    pub fn removal_error(&self) -> Option<&str> {
        let is_blocked = self.status == WorkloadState::Deleting && self.reason.is_some();
        self.message.as_deref().filter(|_| is_blocked)
    }

    /// Returns the `ETag` of this version of the workload.
    pub const fn tag(&self) -> WorkloadTag {
        WorkloadTag {
            revision: self.revision,
            version: Some(self.version),
        }
    }
}

wire! {
    /// A workload: a number of identical instances that the cluster keeps running.
    pub struct WorkloadView {
        /// Unique ID.
        pub id: WorkloadId,
        /// Name, unique within the namespace.
        pub name: String,
        /// Owning namespace.
        pub namespace: String,
        /// The other cluster that runs the workload. Its nodes, addresses and times are that cluster's.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub cluster: Option<String>,
        /// Time since which that cluster has not reported. Until it does, `status` is `PENDING` or
        /// `DELETING`, and other fields are outdated.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub unknown_since: Option<TimeMs>,
        /// The rights that a token needs to change its spec or run commands in it; absent if it needs none.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub required_rights: Option<Vec<prism_types::Right>>,
        /// Name of the owner's token, if known.
        pub owner: Option<String>,
        /// ID of the owner's token.
        pub owner_token: Option<TokenId>,
        /// Kind of the instances, such as `process`.
        pub kind: String,
        /// `true` if an instance runs on an emulated CPU.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub emulated: Option<bool>,
        /// Image as written in the spec; `null` if the kind has none.
        pub image: Option<String>,
        /// Image of the current revision, as `NAME@sha256:HEX`.
        pub pinned_image: Option<String>,
        /// Summary state. After an automatic rollback it is `RUNNING`, so check `rollout` too.
        pub status: WorkloadState,
        /// Whether a user has stopped the workload.
        pub stopped: bool,
        /// Current revision: the one that instances should run. A changed instance spec or a
        /// restart creates a revision, and a rollback returns to an earlier number.
        pub revision: u64,
        /// The `revision_id` of the spec that was applied last.
        pub revision_id: Option<String>,
        /// The last revision known to work, to which a failed rollout returns.
        pub stable_revision: Option<u64>,
        /// Counter of user changes and rollbacks. The `ETag` is `"REVISION.VERSION"`.
        pub version: u64,
        /// Opaque value for `changed_since`. It changes with the workload or any of its instances.
        pub change_token: String,
        /// Progress or result of the latest rollout.
        pub rollout: RolloutView,
        /// Desired number of instances while the workload is not stopped.
        pub replicas: u32,
        /// Whether one instance runs on each eligible node.
        pub per_node: bool,
        /// Autoscaling range; `null` if the spec has no `scale`.
        pub scale: Option<ScaleView>,
        /// Number of replicas with a ready instance of any revision.
        pub ready: u32,
        /// Number of replicas with a ready instance of the current revision.
        pub up_to_date: u32,
        /// Resource limits of each instance.
        pub resources: Resources,
        /// Fixed address in the service network; `null` with `services: none`.
        pub address: Option<String>,
        /// Name that resolves to `address` inside the service network.
        pub dns_name: Option<String>,
        /// Ports on the nodes, balanced over the ready instances.
        pub published: Vec<PublishedPortView>,
        /// HTTP and HTTPS routes.
        pub routes: Vec<RouteView>,
        /// Whether the workload has scaled to zero, and starts at the next request.
        pub asleep: bool,
        /// The dependency or migration that the rollout is waiting for.
        pub waiting: Option<String>,
        /// The stack that the workload belongs to.
        pub stack: Option<String>,
        /// The workload's service name in that stack.
        pub service: Option<String>,
        /// Secrets that have changed since the current revision. An apply or restart updates them.
        pub stale_secrets: Vec<String>,
        /// Key-value labels.
        pub labels: Labels,
        /// Creation time.
        pub created: TimeMs,
        /// Time of the last change.
        pub updated: TimeMs,
        /// Why the workload is pending, degraded or failed.
        pub reason: Option<Reason>,
        /// More specific cause than `reason`.
        pub cause: Option<WorkloadReason>,
        /// Human-readable explanation of `reason`.
        pub message: Option<String>,
        /// The current spec, as a body for `PUT`. `null` in lists and webhook messages, and for
        /// viewers, because it contains the environment.
        pub spec: Option<Value>,
        /// Number of instances, excluding replaced ones that have stopped.
        pub instances_total: u32,
        /// Up to 100 of those instances: the ones with problems first, then by slot. Empty in
        /// lists. `GET .../instances` returns all of them.
        pub instances: Vec<InstanceView>,
        /// An app's replicas that were removed without consent, and that have or may have a
        /// database. The main workload also lists those of the app's former processes.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub set_aside: Option<Vec<SetAsideView>>,
    }

    /// Autoscaling range of a workload.
    pub struct ScaleView {
        /// Minimum number of replicas.
        pub min: u32,
        /// Maximum number of replicas.
        pub max: u32,
    }

    /// Result of applying, scaling, stopping, starting, restarting or rolling back a workload.
    pub struct WorkloadApplied {
        /// Whether this request created the workload.
        pub created: bool,
        /// `false` if the workload already had this spec, `revision_id` or state.
        pub changed: bool,
        /// The current revision right after this request.
        pub revision: u64,
        /// Consequences that the caller may not expect, such as a gap in service.
        pub warnings: Vec<String>,
        /// Effects on stored data, worst first. `warnings` repeats them.
        #[serde(default)]
        pub data_impact: Vec<crate::DataImpactView>,
        /// The workload at the time of the response.
        pub workload: WorkloadView,
    }
}
