//! The disks that an instance needs in its node's storage pools.

use prism_types::{Bytes, Name};

use super::{DiskFormat, ImageDigest, InstanceSpec};

/// A disk in a storage pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PoolDisk<'a> {
    /// Identifies the disk's data across revisions.
    pub name: &'a Name,
    /// The pool.
    pub pool: &'a Name,
    /// The size that the guest sees.
    pub size: Bytes,
    /// The format of the disk's file.
    pub format: DiskFormat,
    /// The image that the disk starts from.
    pub image: Option<&'a ImageDigest>,
}

impl InstanceSpec {
    /// The disks in pools. An instance that only fetches its image has none.
    pub fn pool_disks(&self) -> impl Iterator<Item = PoolDisk<'_>> {
        let vm = self.vm().filter(|_| !self.fetch_only);
        let image = vm.and_then(|vm| vm.image.as_ref()).map(|it| &it.digest);
        let disks = vm.into_iter().flat_map(|vm| &vm.disks).enumerate();
        disks.filter_map(move |(index, disk)| {
            Some(PoolDisk {
                name: &disk.name,
                pool: disk.pool()?,
                size: disk.size?,
                format: disk.format,
                image: image.filter(|_| index == 0),
            })
        })
    }

    /// Whether the instance has a disk in a pool.
    pub fn has_pool_disks(&self) -> bool {
        self.pool_disks().next().is_some()
    }
}
