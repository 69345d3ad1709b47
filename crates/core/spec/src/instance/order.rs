//! The leader's instruction for one instance.

use core::net::Ipv4Addr;
use std::sync::Arc;

use prism_types::{DesiredState, InstanceId, PortCheck, WorkloadId};
use serde::{Deserialize, Serialize};

use super::InstanceSpec;

/// Asks a worker to bring an instance to a desired state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceOrder {
    /// The instance.
    pub id: InstanceId,
    /// Raised with each change of `desired`. Generation 0 is unversioned and always current.
    #[serde(default)]
    pub generation: u64,
    /// The state to reach.
    pub desired: DesiredState,
    /// Present when `desired` is `Running`.
    #[serde(default)]
    pub spec: Option<Arc<InstanceSpec>>,
    /// Present for the instances of a workload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica: Option<ReplicaIdentity>,
    /// Asks to pause the current run. `false` leaves a pause as it is.
    #[serde(default, skip_serializing_if = "prism_types::is_default")]
    pub pause: bool,
    /// The ports that a new instance must open before it is ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ports: Option<Box<PortCheck>>,
}

/// The position of an instance in its workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaIdentity {
    /// The workload.
    pub workload: WorkloadId,
    /// The replica's number, which its replacements keep.
    pub slot: u32,
    /// The revision that the instance runs.
    pub revision: u64,
    /// The instance's address, if it is a member of the service network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<Ipv4Addr>,
    /// Whether the instance runs the `update.before` hook.
    #[serde(default, skip_serializing_if = "prism_types::is_default")]
    pub is_hook: bool,
}
