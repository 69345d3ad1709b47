//! The stored record of a managed volume: persistent storage that Prism creates on a node and tracks.

use std::collections::BTreeMap;

use prism_types::{Bytes, Name, NodeId, TimeMs, is_default};
use serde::{Deserialize, Serialize};

use crate::NodeRecord;

/// Whether work can use a copy of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VolumeState {
    /// The node had the volume at its last report. The node may be offline.
    Available,
    /// The node was removed, or no longer has the volume.
    Lost,
    /// Another copy is the current one. It is never mounted.
    Replaced,
    /// A user accepted the loss of the copy. The record is hidden, and marks the copy as outdated if it reappears.
    Abandoned,
    /// The node has the files, but from before their recorded generation. They count as lost until
    /// a user replaces or accepts them. Since data format 5.
    RolledBack,
}

/// `volumes/KEY/NODE`: one node's copy of a managed volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeRecord {
    /// `NAMESPACE.NAME`, or `NAMESPACE.NAME.OWNER` for the volume of one job or sandbox.
    pub key: String,
    /// The node that has or had the files.
    pub node: NodeId,
    /// The name of that node, which may have been removed.
    pub node_name: Name,
    /// The size limit, or 0 for none.
    pub size: Bytes,
    /// Whether work can use this copy.
    pub state: VolumeState,
    /// When the copy entered its state.
    pub since: TimeMs,
    /// Whether the node was asked to delete the copy, so that its disappearance is not a loss.
    #[serde(default, skip_serializing_if = "is_default")]
    pub removing: bool,
    /// Raised by each move, restore and import. The node stores it with the files.
    #[serde(default, skip_serializing_if = "is_default")]
    pub generation: u64,
    /// The generation of the latest backup that was started from this copy. The node stores it too.
    #[serde(default, skip_serializing_if = "is_default")]
    pub backup_generation: u64,
}

impl VolumeRecord {
    pub(crate) fn new(key: &str, node: &NodeRecord, size: Bytes, since: TimeMs) -> Self {
        let reported = |all: &BTreeMap<String, u64>| all.get(key).copied().unwrap_or(0);
        Self {
            key: key.to_owned(),
            node: node.id,
            node_name: node.name.clone(),
            size,
            state: VolumeState::Available,
            since,
            removing: false,
            generation: reported(&node.offers.volume_generations),
            backup_generation: reported(&node.offers.backup_generations),
        }
    }

    /// Neither generation of a copy ever decreases, unless the node's disk goes back in time.
    pub(crate) fn is_behind(&self, known: &Self) -> bool {
        self.generation < known.generation || self.backup_generation < known.backup_generation
    }

    /// The namespace that owns the volume.
    pub fn namespace(&self) -> &str {
        self.key.split('.').next().unwrap_or_default()
    }

    /// The name within the namespace.
    pub fn name(&self) -> &str {
        name_from_key(&self.key)
    }

    /// The ID of the job or sandbox whose removal deletes the volume.
    pub fn owner(&self) -> Option<&str> {
        self.key.split('.').nth(2)
    }

    /// Whether the state is [`VolumeState::Available`].
    pub fn is_available(&self) -> bool {
        self.state == VolumeState::Available
    }

    /// Whether the volume's latest files are gone, so that its users must wait.
    pub fn is_lost(&self) -> bool {
        matches!(self.state, VolumeState::Lost | VolumeState::RolledBack)
    }

    /// Whether the state is [`VolumeState::RolledBack`].
    pub fn is_rolled_back(&self) -> bool {
        self.state == VolumeState::RolledBack
    }

    /// Whether the copy takes up disk space on a node of the cluster.
    pub fn is_present(&self) -> bool {
        !matches!(self.state, VolumeState::Lost | VolumeState::Abandoned)
    }

    pub(super) fn is_listed(&self) -> bool {
        self.state != VolumeState::Abandoned
    }
}

pub(super) fn name_from_key(key: &str) -> &str {
    key.split('.').nth(1).unwrap_or(key)
}
