//! The leader's instruction for one instance.

use std::sync::Arc;

use prism_types::{DesiredState, InstanceId};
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
}
