//! The validated workload spec, read from a file or an API request.

mod checks;
mod draft;
mod edit;
mod offload;
mod policy;
mod route;
mod validate;
pub(crate) mod view;

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_types::{Name, is_default};
use serde::{Deserialize, Serialize};

use crate::{InstanceSpec, SpecError, decode, document, wire};

pub use draft::WorkloadDraft;
pub use edit::SettingEdit;
pub use policy::{QueueTarget, ScalePolicy, UpdateOrder, UpdatePolicy, WorkloadPolicy};
pub use route::{RouteLogin, RouteSpec, RouteTls};
pub use view::is_workload_view;

/// A number of identical instances that the cluster keeps running.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WorkloadSpec {
    /// Unique within the namespace of `instance`.
    pub name: Name,
    /// Number of instances. `None` keeps the current count; see [`Self::initial_replicas`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub replicas: Option<u32>,
    /// The spec of each instance.
    pub instance: Arc<InstanceSpec>,
    /// Settings that change without a new revision.
    #[serde(default, skip_serializing_if = "is_default")]
    pub policy: WorkloadPolicy,
    /// A version chosen by the client. Applying the same one again changes nothing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub revision_id: Option<String>,
}

/// Parses a workload file, or the `spec` in the output of `workload get`. `name` selects the format
/// as in [`crate::parse_file`].
///
/// # Errors
/// Returns the line and field of the first problem.
pub fn parse_workload_draft(name: &str, bytes: &[u8]) -> Result<WorkloadDraft, SpecError> {
    document::with_file(name, bytes, |top| {
        if !view::is_view(top) {
            return decode::workload(top, &BTreeSet::new());
        }
        let message = "this output has no `spec`; run `prismctl workload get` with a token that can submit work";
        let spec = top.get("spec").ok_or_else(|| top.error(message))?;
        decode::workload(&spec, &BTreeSet::new())
    })
}

/// Like [`parse_workload_draft`], for a caller that uploads no local files.
///
/// # Errors
/// Returns the line and field of the first problem.
pub fn parse_workload_file(name: &str, bytes: &[u8]) -> Result<WorkloadSpec, SpecError> {
    parse_workload_draft(name, bytes).map(|draft| draft.spec)
}

/// Parses the body of `PUT /workloads/{name}`. `custom_kinds` are the kinds that nodes offer;
/// built-in names among them have no effect.
///
/// # Errors
/// Returns the position and field of the first problem.
pub fn parse_workload_request(
    bytes: &[u8],
    custom_kinds: &BTreeSet<String>,
) -> Result<WorkloadSpec, SpecError> {
    wire::with_body(bytes, |top| decode::workload(top, custom_kinds)).map(|draft| draft.spec)
}

impl WorkloadSpec {
    /// A spec with the default policy.
    pub fn new(name: Name, replicas: u32, instance: Arc<InstanceSpec>) -> Self {
        Self {
            name,
            replicas: Some(replicas),
            instance,
            policy: WorkloadPolicy::default(),
            revision_id: None,
        }
    }

    /// The replica count of a workload that this spec creates, unless it runs per node. A
    /// workload that wakes on requests starts with one replica, so that its rollout is tested.
    pub fn initial_replicas(&self) -> u32 {
        let minimum = self.policy.scale.as_ref().map(|scale| match scale.queue {
            Some(_) => scale.min,
            None => scale.min.max(1),
        });
        self.replicas.or(minimum).unwrap_or(1)
    }
}
