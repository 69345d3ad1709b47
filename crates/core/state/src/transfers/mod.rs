//! A transfer is the part of a move, restore, import or recovery that puts a new copy of data
//! into use. It is stored in the operation's record, so its hold cannot outlast the operation.

pub(crate) mod decide;
mod disks;
mod hold;
mod plan;
mod recovery;
mod switch;
mod target;
mod users;

use std::collections::BTreeSet;

use prism_types::{InstanceId, NodeId, Reason, Rejection, Resources};
use serde::{Deserialize, Serialize};

use crate::WorkloadSlot;

pub use plan::DataPlan;

/// The steps of a transfer, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TransferStep {
    /// The target is chosen, and receives a staged copy while the users run.
    Copy,
    /// No user can start. Each repetition stops the users whose dependents have exited.
    Hold,
    /// The users have stopped, and the target commits the verified copy.
    Install,
    /// The new copy is the current one, and the users can start.
    Switch,
}

/// The state of a transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    /// The latest step.
    pub step: TransferStep,
    /// The node that has or lost the data. `None` for new data.
    pub source: Option<NodeId>,
    /// The node that gets the new copy.
    pub target: NodeId,
    /// The generation of the new copy.
    pub generation: u64,
    /// The replicas that change their node with the data.
    pub slots: BTreeSet<WorkloadSlot>,
    /// The capacity that they need on the target.
    pub demand: Resources,
    /// The replicas that were ready when the hold began.
    pub interrupted: BTreeSet<WorkloadSlot>,
    /// The instances that download the users' images to the target.
    pub prefetches: Vec<InstanceId>,
}

impl Transfer {
    /// The source, unless the data stays on its node.
    pub fn former_node(&self) -> Option<NodeId> {
        self.source.filter(|node| *node != self.target)
    }

    fn is_holding(&self) -> bool {
        matches!(self.step, TransferStep::Hold | TransferStep::Install)
    }
}

fn wrong_state(message: String) -> Rejection {
    Rejection::new(Reason::WrongState, message)
}
