//! A transfer is the part of a move, restore, import or recovery that puts a new copy of data
//! into use. It is stored in the operation's record, so its hold cannot outlast the operation.

pub(crate) mod decide;
mod disks;
pub(crate) mod forgotten;
mod hold;
mod plan;
mod recovery;
mod switch;
mod target;
mod users;

use std::collections::BTreeSet;

use prism_types::{InstanceId, Millis, NodeId, Reason, Rejection, Resources, TimeMs};
use serde::{Deserialize, Serialize};

use crate::{OperationRecord, State, WorkloadSlot};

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
    /// When the first hold began, plus any time for which the users ran between holds.
    #[serde(default)]
    pub held_since: Option<TimeMs>,
    /// When a new leader last released the hold.
    #[serde(default)]
    pub released: Option<TimeMs>,
    /// The instances that download the users' images to the target.
    pub prefetches: Vec<InstanceId>,
}

impl Transfer {
    /// The source, unless the data stays on its node.
    pub fn former_node(&self) -> Option<NodeId> {
        self.source.filter(|node| *node != self.target)
    }

    /// How long the users have been paused, under all leaders. `None` if none was interrupted.
    pub fn pause(&self, now: TimeMs) -> Option<Millis> {
        let since = self.held_since.filter(|_| !self.interrupted.is_empty())?;
        Some(now.since(since))
    }

    fn enter(&mut self, step: TransferStep, now: TimeMs) {
        if (self.step, step) == (TransferStep::Hold, TransferStep::Copy) {
            self.released = Some(now);
        }
        self.step = step;
    }

    fn begin_hold(&mut self, state: &State, record: &OperationRecord, now: TimeMs) {
        let resumed = self.released.filter(|_| state.have_users_resumed(self));
        let ran_for = resumed.map_or(Millis(0), |it| now.since(it));
        self.held_since = Some(self.held_since.map_or(now, |it| it.after(ran_for)));
        let users = state.active_transfer_users(record);
        let ready = users.iter().filter(|it| it.is_ready());
        self.interrupted
            .extend(ready.filter_map(|it| it.workload_slot()));
    }

    fn is_holding(&self) -> bool {
        matches!(self.step, TransferStep::Hold | TransferStep::Install)
    }
}

fn wrong_state(message: String) -> Rejection {
    Rejection::new(Reason::WrongState, message)
}
