//! Arguments of the workload commands.

use std::collections::BTreeMap;

use prism_types::{InstanceRole, RolloutPhase, TimeMs};

use crate::{NodeAffinity, RolloutFailure, WorkloadRecord};

/// The precondition of a request, from `If-Match`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpectedVersion {
    /// The target revision.
    pub revision: u64,
    /// The workload's version. `None` accepts any.
    pub version: Option<u64>,
}

impl ExpectedVersion {
    /// Whether the workload meets the precondition.
    pub fn matches(&self, workload: &WorkloadRecord) -> bool {
        self.revision == workload.revision
            && self
                .version
                .is_none_or(|version| version == workload.version)
    }
}

/// A user's change to a workload that needs no spec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WorkloadChange {
    /// Sets the number of replicas.
    Scale(u32),
    /// Stops all instances and keeps their files.
    Stop,
    /// Starts a stopped workload.
    Start,
    /// Rolls out a copy of the target revision, and starts a stopped workload.
    Restart {
        /// The current versions of the workload's secrets.
        secret_versions: BTreeMap<String, TimeMs>,
    },
    /// Makes a retained revision the target.
    Rollback {
        /// The revision. `None` selects [`crate::State::previous_revision`].
        to: Option<u64>,
    },
}

/// An instance that a controller requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewInstance {
    /// The replica number, or the node's number for a `per_node` workload.
    pub slot: u32,
    /// The purpose of the instance.
    pub role: InstanceRole,
    /// Where to schedule it. Overridden if the slot is bound to a node.
    pub affinity: Option<NodeAffinity>,
}

/// A controller's report on a rollout. Each step restarts the progress deadline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RolloutStep {
    /// Enters an active phase.
    Phase(RolloutPhase),
    /// The rollout waits for a dependency, for this reason, until the next step.
    Wait(String),
    /// The hook has succeeded.
    HookDone,
    /// Another instance is ready.
    Progress,
    /// The target revision becomes the stable one.
    Complete,
    /// Fails the rollout, and rolls back if the policy allows it and another revision is stable.
    Fail(RolloutFailure),
}
