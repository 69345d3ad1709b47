//! The files that an agent has written to a guest's root, which the node cannot read itself.

use serde::{Deserialize, Serialize};

/// An entry of the writable layer of a guest's root.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LayerEntry {
    /// The path, relative to the root.
    pub path: Vec<u8>,
    /// The file type and permission bits.
    pub mode: u32,
    /// The size in bytes.
    pub size: u64,
    /// The modification time, in seconds and nanoseconds since the Unix epoch.
    pub modified: (i64, u32),
}

/// The entries of some directories of that layer, without those of their subdirectories.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayerListing {
    /// The entries, in any order.
    pub entries: Vec<LayerEntry>,
    /// Whether entries were left out to bound the size.
    pub is_truncated: bool,
}
