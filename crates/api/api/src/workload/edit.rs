//! API types for editing single settings of a workload, an app or a stack's service.

use std::collections::BTreeMap;

use prism_types::{Bytes, MilliCpu, Name};

use super::FieldChangeView;

wire! {
    /// Changes to the settings that a workload runs with. All other settings, and the image's digest,
    /// stay as they are. Removals are applied first.
    #[request]
    #[derive(Default)]
    pub struct WorkloadEditBody {
        /// Variables to set.
        pub set_env: Option<BTreeMap<String, String>>,
        /// Variables to remove.
        pub unset_env: Option<Vec<String>>,
        /// Names of secrets, by the variable that each is to set.
        pub attach_secrets: Option<BTreeMap<String, String>>,
        /// Names of secrets to remove from the workload. The secrets themselves stay.
        pub detach_secrets: Option<Vec<String>>,
        /// Only in a plan: the secrets that the caller will set before it applies the edit.
        pub pending_secrets: Option<Vec<String>>,
        /// Routes to add. They require the strictest `login` of the present ones.
        pub add_routes: Option<Vec<NewRoute>>,
        /// Routes to remove, as `HOST[/PATH]`.
        pub remove_routes: Option<Vec<String>>,
        /// CPU limit of each instance.
        pub cpu: Option<MilliCpu>,
        /// Memory limit of each instance.
        pub memory: Option<Bytes>,
        /// Number of replicas.
        pub replicas: Option<u32>,
        /// Volumes to mount.
        pub mount: Option<Vec<NewMount>>,
        /// Mount paths to remove. The volumes themselves stay.
        pub unmount: Option<Vec<String>>,
        /// Drops the stored values that `overrides` lists in the workload's source.
        pub forget_overrides: Option<bool>,
    }

    /// A route that an edit adds.
    #[request]
    pub struct NewRoute {
        /// `HOST[/PATH]`. With `https://` before it, the host gets a certificate.
        pub url: String,
        /// Port inside the instances. Default: an app's port, or the only one that the workload exposes.
        pub port: Option<u16>,
    }

    /// A volume that an edit mounts.
    #[request]
    pub struct NewMount {
        /// Absolute mount path.
        pub at: String,
        /// The volume, which must exist unless `size` is set. Default: a volume of the workload's own.
        pub name: Option<Name>,
        /// Size limit of a new volume. Default: none.
        pub size: Option<Bytes>,
    }

    /// What an edit would change. A plan reserves nothing.
    pub struct WorkloadEditPlan {
        /// `If-Match` value that makes the edit fail if the workload has changed since this plan.
        pub etag: String,
        /// The workloads that would change. An app's edit also reaches its workers.
        pub workloads: Vec<EditedWorkload>,
        /// Ports and routes that other machines could reach afterwards, and cannot now.
        pub public: Vec<String>,
        /// Other consequences that the caller may not expect.
        pub warnings: Vec<String>,
        /// Effects on stored data, worst first.
        pub data_impact: Vec<crate::DataImpactView>,
    }

    /// The effect of an edit on one workload.
    pub struct EditedWorkload {
        /// Workload name.
        pub name: String,
        /// Differences from the current spec.
        pub changes: Vec<FieldChangeView>,
        /// Human-readable steps of the rollout, in order.
        pub steps: Vec<String>,
        /// Why no instance would be ready for a time; `null` if service is uninterrupted.
        pub gap: Option<String>,
    }

    /// Where a workload's settings come from, and whether the caller can change them.
    #[derive(Default)]
    pub struct WorkloadSource {
        /// The app that the workload belongs to.
        pub app: Option<String>,
        /// The fields for which the next deploy takes a stored value: an app's settings that were
        /// rolled back, or the edits that override a service's Compose file.
        pub overrides: Vec<String>,
        /// The resources of a stack's service, `cpu` and `memory`, whose limit is not enforced.
        pub unlimited: Vec<String>,
        /// The revision that a rollback returns to by default.
        pub previous_revision: Option<u64>,
        /// Why the workload cannot be edited by anyone.
        pub edit_refusal: Option<String>,
        /// Why the caller's rights do not suffice to edit, start, restart or roll back the workload.
        pub rights_refusal: Option<String>,
        /// Whether the caller has the right `routes`, or the namespace has been granted host names.
        pub may_add_routes: bool,
    }
}
