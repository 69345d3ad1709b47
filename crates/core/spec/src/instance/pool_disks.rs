//! The disks that an instance needs in its node's storage pools.

use prism_types::{Bytes, Name};

use super::InstanceSpec;

/// A disk in a storage pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PoolDisk<'a> {
    /// Identifies the disk's data across revisions.
    pub name: &'a Name,
    /// The pool.
    pub pool: &'a Name,
    /// The size that the guest sees.
    pub size: Bytes,
}

impl InstanceSpec {
    /// The disks in pools. An instance that only fetches its image has none.
    pub fn pool_disks(&self) -> impl Iterator<Item = PoolDisk<'_>> {
        let vm = self.vm().filter(|_| !self.fetch_only);
        vm.into_iter().flat_map(|vm| &vm.disks).filter_map(|disk| {
            Some(PoolDisk {
                name: &disk.name,
                pool: disk.pool()?,
                size: disk.size?,
            })
        })
    }

    /// Whether the instance has a disk in a pool.
    pub fn has_pool_disks(&self) -> bool {
        self.pool_disks().next().is_some()
    }
}
