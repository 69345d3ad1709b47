//! A node's storage pools, and the VM disks in them.

use std::collections::BTreeMap;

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
}
