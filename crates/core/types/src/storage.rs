//! A node's storage pools, and the VM disks in them.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Bytes, Name, WorkloadId};

/// The pools and disks of a node, measured together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeStorage {
    /// The pools whose directories exist.
    pub pools: BTreeMap<Name, PoolSpace>,
    /// All disks, including those in a pool that is now unavailable.
    pub disks: Vec<StoredDisk>,
}

/// The space of a storage pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolSpace {
    /// The size of the pool's file system.
    pub total: Bytes,
    /// The space that would remain if every disk were full.
    pub free: Bytes,
}

/// A disk that belongs to one slot of a workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredDisk {
    /// The workload.
    pub workload: WorkloadId,
    /// The replica number.
    pub slot: u32,
    /// The disk's name in the spec.
    pub name: Name,
    /// The pool that holds it.
    pub pool: Name,
    /// The largest size that any revision gave it.
    pub size: Bytes,
    /// `None` until the driver has created the disk, and while its pool is unavailable.
    #[serde(default)]
    pub origin: Option<DiskOrigin>,
}

/// The settings that a disk's content depends on, which therefore cannot change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskOrigin {
    /// The format of the disk's file.
    pub format: String,
    /// The digest of the image under the disk.
    pub image: Option<String>,
}

impl DiskOrigin {
    /// The JSON file that a driver writes to a disk's directory once the disk exists.
    pub const FILE: &str = "origin.json";
}

impl fmt::Display for DiskOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.image {
            Some(digest) => write!(f, "{} from the image {digest}", self.format),
            None => write!(f, "{} without an image", self.format),
        }
    }
}
