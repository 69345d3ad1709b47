//! Node resources other than CPU, memory and disk.

pub mod legacy;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{Bytes, MilliGpu, Name, NodeStorage, is_default};

/// The data that the cluster could recover on another node, by subject key. After the node's daemon
/// restarts, users of this data start only once a leader has confirmed them. With a delay, they
/// are also killed that long after the node's lease has expired.
pub type DataGuards = BTreeMap<String, Option<crate::Millis>>;

/// The resources and instance kinds that a node's worker advertises.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeOffers {
    /// Total GPUs.
    pub gpus: MilliGpu,
    /// The largest GPU request that one task can get. Set while sandboxes or another node on the
    /// same host hold shares, so that not all free capacity is available in one piece.
    pub gpu_piece: Option<MilliGpu>,
    /// The model and memory of each GPU. The legacy formats drop them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gpu_devices: Vec<GpuDevice>,
    /// Upload progress, if the node has an output bucket.
    pub bucket: Option<BucketState>,
    /// Directories offered by the operator.
    pub volumes: BTreeMap<Name, VolumeAccess>,
    /// The size of each managed volume, by key (`NAMESPACE.NAME` or `NAMESPACE.NAME.OWNER`).
    /// In the cluster's state, only the volumes whose records are available.
    pub managed_volumes: BTreeMap<String, Bytes>,
    /// The keys of old copies that the leader has taken out of `managed_volumes`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub replaced_volumes: BTreeSet<String>,
    /// The generation of each managed volume that was moved, restored or imported.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub volume_generations: BTreeMap<String, u64>,
    /// The generation of the latest backup that was started from each managed volume's files.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub backup_generations: BTreeMap<String, u64>,
    /// The guards that the node has stored and enforces.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub data_guards: DataGuards,
    /// Whether the node has restarted, and no leader has confirmed that its repositories hold no
    /// backups that are newer than the node's data. The leader sends the guards until it has.
    #[serde(skip_serializing_if = "is_default")]
    pub awaits_data_guards: bool,
    /// Whether the volumes are in the cache of local runs, where users remove them by hand.
    #[serde(skip_serializing_if = "is_default")]
    pub volumes_in_cache: bool,
    /// The number of device files of each device offered by the operator.
    pub devices: BTreeMap<Name, usize>,
    /// The instance kinds that the node's drivers run.
    pub kinds: BTreeSet<String>,
    /// The status of the driver for each kind, including kinds that cannot start now. The legacy
    /// formats drop it, because they have no workloads.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub drivers: BTreeMap<String, DriverOffer>,
    /// Storage pools and VM disks. The legacy formats drop them too.
    #[serde(skip_serializing_if = "is_default")]
    pub storage: NodeStorage,
    /// The rights given with `prismd --allow`. The legacy formats drop them too.
    #[serde(skip_serializing_if = "is_default")]
    pub rights: crate::Rights,
    /// The ports of Prism's own listeners, open or not. The legacy formats drop them too.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub reserved_ports: BTreeSet<u16>,
    /// The ports that were in use on the host when the leader last asked, before an allocation.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub host_ports: BTreeSet<u16>,
    /// The URL on which a server's API listens. The legacy formats drop it too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api: Option<String>,
    /// Whether the node's own programs do not run in a sandbox, as on NixOS. The legacy formats drop it too.
    #[serde(skip_serializing_if = "is_default")]
    pub lacks_host_image: bool,
}

/// One GPU of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GpuDevice {
    /// The product name, if the driver or the operator gives one.
    pub model: Option<String>,
    /// The total memory, if the driver or the operator gives it.
    pub memory: Option<Bytes>,
    /// The share in use that the leader cannot derive: that of runs which could have taken another
    /// kind of GPU, and of other nodes on the same host. Only a node with mixed GPUs reports it.
    #[serde(skip_serializing_if = "MilliGpu::is_none")]
    pub held: MilliGpu,
}

impl GpuDevice {
    /// Whether no constraint can tell the two GPUs apart.
    pub fn is_like(&self, other: &Self) -> bool {
        self.model == other.model && self.memory == other.memory
    }

    /// Whether the GPUs differ in model or memory.
    pub fn are_mixed<'a>(devices: impl IntoIterator<Item = &'a Self>) -> bool {
        let mut devices = devices.into_iter();
        devices
            .next()
            .is_some_and(|first| devices.any(|other| !other.is_like(first)))
    }

    /// Lists GPUs by kind, such as `2 x Tesla T4 15Gi, 1 x NVIDIA L4 22.4Gi`.
    pub fn summary(devices: &[Self]) -> String {
        let mut kinds: Vec<(&Self, usize)> = Vec::new();
        for device in devices {
            match kinds.iter_mut().find(|(kind, _)| kind.is_like(device)) {
                Some((_, count)) => *count += 1,
                None => kinds.push((device, 1)),
            }
        }
        let describe = |(kind, count): &(&Self, usize)| {
            let model = kind.model.as_deref().unwrap_or("unknown model");
            // Rounded down, so that a constraint with the displayed size matches.
            match kind.memory.map(|size| (u128::from(size.0) * 10) >> 30) {
                None => format!("{count} x {model} (unknown memory)"),
                Some(tenths) if tenths.is_multiple_of(10) => {
                    format!("{count} x {model} {}Gi", tenths / 10)
                }
                Some(tenths) => format!("{count} x {model} {}.{}Gi", tenths / 10, tenths % 10),
            }
        };
        kinds.iter().map(describe).collect::<Vec<_>>().join(", ")
    }
}

/// The health and capabilities of one driver on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DriverOffer {
    /// The version of the driver's runtime.
    pub version: Option<String>,
    /// Why the driver cannot start instances now.
    pub error: Option<String>,
    /// Whether the operator allows privileged instances.
    pub privileged: bool,
    /// The hexadecimal IDs of the runtime's images that no registry has.
    pub local_images: BTreeSet<String>,
    /// Whether the driver can pause instances. The worker sets this.
    pub can_pause: bool,
    /// Whether guests run on an emulated CPU.
    pub emulated: bool,
    /// The version of each usable virtual machine monitor, by name.
    pub monitors: BTreeMap<String, String>,
    /// The [features](crate::driver_feature) of the kind that this node cannot provide.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub missing_features: BTreeSet<String>,
}

impl NodeOffers {
    /// The instance kind of a node that does not report its kinds.
    pub const DEFAULT_KIND: &str = "container";
}

impl Default for NodeOffers {
    fn default() -> Self {
        Self {
            gpus: MilliGpu::NONE,
            gpu_piece: None,
            gpu_devices: Vec::new(),
            bucket: None,
            volumes: BTreeMap::new(),
            managed_volumes: BTreeMap::new(),
            replaced_volumes: BTreeSet::new(),
            volume_generations: BTreeMap::new(),
            backup_generations: BTreeMap::new(),
            data_guards: DataGuards::new(),
            awaits_data_guards: false,
            volumes_in_cache: false,
            devices: BTreeMap::new(),
            kinds: BTreeSet::from([Self::DEFAULT_KIND.to_owned()]),
            drivers: BTreeMap::new(),
            storage: NodeStorage::default(),
            rights: crate::Rights::NONE,
            reserved_ports: BTreeSet::new(),
            host_ports: BTreeSet::new(),
            api: None,
            lacks_host_image: false,
        }
    }
}

/// Whether a node has uploaded its task outputs to its bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BucketState {
    /// The bucket has the outputs of all finished tasks.
    AllSent,
    /// Some outputs exist only on the node.
    Behind,
}

/// How work may mount an offered directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeAccess {
    /// Read-only.
    ReadOnly,
    /// Read-only or writable.
    ReadWrite,
}
