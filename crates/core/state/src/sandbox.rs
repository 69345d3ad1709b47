//! Determines what is kept of a stopped sandbox and for how long, using only fields that every record version has.

use std::collections::BTreeSet;

use prism_types::{InstanceId, InstanceState, Millis, NodeId, Reason, TimeMs};

use crate::{SandboxRecord, State};

/// How long a sandbox is remembered after it was deleted, and kept after its time was over.
const MEMORY: Millis = Millis(3_600_000);

/// The message of one that was deleted. It is stored and compared, so it never changes.
pub(crate) const DELETED: &str = "deleted by request";

impl SandboxRecord {
    /// Whether its files go, or are gone, because its owner said so.
    pub fn is_deleted(&self) -> bool {
        self.message == DELETED
    }

    /// Whether it is over and its node keeps its files.
    pub fn is_kept(&self) -> bool {
        self.state.is_final() && self.node.is_some() && self.started.is_some() && !self.is_deleted()
    }

    /// What it takes of its namespace's disk while it does not run.
    pub(crate) fn kept_disk(&self) -> prism_types::Bytes {
        prism_types::Bytes(self.spec.resources.disk.0 * u64::from(self.is_kept()))
    }

    /// Whether its owner stopped it to start it again.
    pub fn is_parked(&self) -> bool {
        self.reason.is_none() && (self.is_kept() || self.state == InstanceState::Stopping)
    }

    /// Whether it counts as one of its namespace's.
    pub(crate) fn counts(&self) -> bool {
        !self.state.is_final() || self.is_parked()
    }

    /// One that ends otherwise than by `stop` gives its name up: another may begin at once.
    pub(crate) fn holds_name(&self) -> bool {
        self.is_parked() || self.counts() && self.state != InstanceState::Stopping
    }

    /// When time alone ends it, or removes what is left of it.
    pub fn due(&self) -> Option<TimeMs> {
        let over = self.finished.unwrap_or(self.created);
        match self.state {
            InstanceState::Stopping => None,
            state if !state.is_final() => self.expires,
            _ if self.is_kept() && self.reason != Some(Reason::Expired) => {
                self.expires.map(|at| at.max(over).after(MEMORY))
            }
            _ => Some(over.after(MEMORY)),
        }
    }
}

impl State {
    /// The sandboxes whose files a node is to keep though they do not run.
    pub fn sandboxes_kept(&self, node: NodeId) -> impl Iterator<Item = InstanceId> {
        of_node(&self.index.sandboxes_kept, node)
    }

    /// Those whose files it is to remove: it may have been away when that was said.
    pub fn sandboxes_deleted(&self, node: NodeId) -> impl Iterator<Item = InstanceId> {
        of_node(&self.index.sandboxes_deleted, node)
    }
}

fn of_node(all: &BTreeSet<(NodeId, InstanceId)>, node: NodeId) -> impl Iterator<Item = InstanceId> {
    let from = all.range((node, InstanceId::new(0, 0))..);
    from.take_while(move |(on, _)| *on == node)
        .map(|(_, id)| *id)
}
