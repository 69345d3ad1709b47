//! The mounts of a spec, and the data that a workload has behind them.

use std::collections::BTreeSet;
use std::path::Path;

use prism_spec::{InstanceSpec, NamedVolume, image_volume_name};
use prism_types::{InstanceRole, InstanceState, Name, NodeId};

use super::{DataEffect, DataImpact, DataKind};
use crate::{State, WorkloadRecord};

/// Compose files often bind these without `:ro`, but they hold no data of the service.
const SYSTEM_PATHS: &[&str] = &[
    "/dev",
    "/proc",
    "/run",
    "/sys",
    "/var/run",
    "/etc/localtime",
    "/etc/timezone",
];
/// Stands for the mount point of a VM's first disk. Other disks are identified by name.
pub(super) const ROOT_DISK: &str = "the root disk";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MountSource<'a> {
    /// A name and a subpath.
    Named(&'a str, Option<&'a str>),
    HostPath(&'a Path),
    Image(&'a str),
    PoolDisk(&'a str),
}

impl MountSource<'_> {
    /// Whether each replica has its own.
    pub(super) fn is_per_slot(self) -> bool {
        matches!(self, Self::Image(_) | Self::PoolDisk(_))
    }

    /// The kind and name of the data that a replica finds here.
    pub(super) fn identify(self, workload: &Name, slot: u32) -> (DataKind, String) {
        match self {
            Self::Named(name, _) => (DataKind::Volume, name.to_owned()),
            Self::HostPath(path) => (DataKind::HostPath, path.display().to_string()),
            Self::Image(path) => (
                DataKind::Volume,
                image_volume_name(workload, slot, path).to_string(),
            ),
            Self::PoolDisk(name) => (DataKind::Disk, disk_name(name, slot)),
        }
    }

    pub(super) fn describe(self) -> String {
        match self {
            Self::Named(name, None) => format!("volume {name}"),
            Self::Named(name, Some(subpath)) => format!("{subpath} of volume {name}"),
            Self::HostPath(path) => format!("host path {}", path.display()),
            Self::Image(path) => format!("an image volume for {path}"),
            Self::PoolDisk(name) => format!("disk {name}"),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct DataMount<'a> {
    pub at: &'a str,
    pub source: MountSource<'a>,
    pub is_writable: bool,
    /// The key of a named volume that Prism manages.
    pub managed: Option<&'a str>,
}

impl<'a> DataMount<'a> {
    pub(super) fn all(spec: &'a InstanceSpec) -> Vec<Self> {
        let mount = |at: &'a str, source: MountSource<'a>, is_writable: bool| Self {
            at,
            source,
            is_writable,
            managed: None,
        };
        let mut all = Vec::new();
        for volume in &spec.attached.volumes {
            let source = MountSource::Named(volume.name.as_str(), volume.subpath.as_deref());
            all.push(Self {
                managed: volume.managed.as_deref(),
                ..mount(&volume.at, source, volume.read_only != Some(true))
            });
        }
        for bind in &spec.attached.paths {
            let path = Path::new(&bind.path);
            // Desktops mount removable disks below /run/media.
            if path.starts_with("/run/media") || !SYSTEM_PATHS.iter().any(|it| path.starts_with(it))
            {
                all.push(mount(
                    &bind.at,
                    MountSource::HostPath(path),
                    !bind.read_only,
                ));
            }
        }
        for path in spec.image_volumes() {
            all.push(mount(path, MountSource::Image(path), true));
        }
        for (index, disk) in spec.vm().into_iter().flat_map(|vm| &vm.disks).enumerate() {
            let name = disk.name.as_str();
            let source = match disk.path() {
                Some(path) => MountSource::HostPath(Path::new(path)),
                None => MountSource::PoolDisk(name),
            };
            all.push(mount(
                if index == 0 { ROOT_DISK } else { name },
                source,
                true,
            ));
        }
        all
    }

    pub(super) fn is_among(&self, mounts: &[Self]) -> bool {
        mounts
            .iter()
            .any(|it| (it.at, it.source) == (self.at, self.source))
    }

    /// Whether `spec` mounts the same data for writing, at any path.
    pub(super) fn is_written_by(&self, spec: &InstanceSpec) -> bool {
        let all = DataMount::all(spec);
        let is_same = |it: &DataMount<'_>| it.is_writable && it.source == self.source;
        !self.source.is_per_slot() && all.iter().any(is_same)
    }

    pub(super) fn covers(&self, path: &str) -> bool {
        Path::new(path).starts_with(self.at)
    }

    /// Whether this mount shows the data of `other` at the same place, possibly as a subdirectory.
    pub(super) fn shows(&self, other: &Self) -> bool {
        let Ok(below) = Path::new(other.at).strip_prefix(self.at) else {
            return false;
        };
        match (self.source, other.source) {
            (own, theirs) if own == theirs => true,
            (MountSource::HostPath(own), MountSource::HostPath(theirs)) => {
                own.join(below) == theirs
            }
            (MountSource::Named(own, base), MountSource::Named(theirs, Some(subpath))) => {
                own == theirs
                    && Path::new(base.unwrap_or_default()).join(below) == Path::new(subpath)
            }
            _ => false,
        }
    }
}

/// The data behind one writable mount of one replica.
#[derive(Clone, Copy, Debug)]
pub(super) struct MountedData<'a> {
    pub workload: &'a WorkloadRecord,
    pub mount: DataMount<'a>,
    pub slot: u32,
    pub node: NodeId,
    /// False if the workload has only ever failed with this mount.
    pub has_served: bool,
}

impl<'a> MountedData<'a> {
    /// The data of the workload's target revision.
    pub(super) fn all(state: &'a State, workload: &'a WorkloadRecord) -> Vec<Self> {
        let Some(spec) = state
            .workload_spec(workload.id)
            .filter(|it| it.has_node_data())
        else {
            return Vec::new();
        };
        let (places, served) = (places(state, workload), served_sources(state, workload));
        let mut all = Vec::new();
        for mount in DataMount::all(spec).into_iter().filter(|it| it.is_writable) {
            let has_served = served.contains(&mount.source);
            let data = |slot, node| Self {
                workload,
                mount,
                slot,
                node,
                has_served,
            };
            match mount.managed {
                Some(key) => {
                    let volume = state.volume(key).filter(|it| it.is_available());
                    all.extend(volume.map(|it| data(0, it.node)));
                }
                None => all.extend(places.iter().map(|&(slot, node)| data(slot, node))),
            }
        }
        all.retain(|data| data.exists(state));
        all
    }

    /// The image volumes of a slot that was scaled away may have been deleted since.
    fn exists(&self, state: &State) -> bool {
        let workload = self.workload;
        match self.mount.source {
            MountSource::Image(path)
                if !workload.policy.per_node && self.slot >= workload.replicas =>
            {
                let name = image_volume_name(&workload.name, self.slot, path);
                let key = NamedVolume::key(&workload.namespace, &name, None);
                state.volume_on(&key, self.node).is_some()
            }
            _ => state.node(self.node).is_some(),
        }
    }

    pub(super) fn entry(&self, effect: DataEffect, detail: &str) -> DataImpact {
        let (workload, slot) = (self.workload, self.slot);
        let (kind, name) = self.mount.source.identify(&workload.name, slot);
        of_workload(DataImpact::new(effect, kind, name, detail), workload).on(Some(self.node))
    }
}

pub(super) fn disk_name(name: &str, slot: u32) -> String {
    format!("{name} of replica {slot}")
}

pub(super) fn of_workload(entry: DataImpact, workload: &WorkloadRecord) -> DataImpact {
    entry
        .within(&workload.namespace)
        .used_by(format!("workload {}", workload.name))
}

/// Each slot that has run, with its node.
fn places(state: &State, workload: &WorkloadRecord) -> BTreeSet<(u32, NodeId)> {
    if !workload.policy.per_node {
        return workload
            .data_nodes
            .iter()
            .map(|(slot, node)| (*slot, *node))
            .collect();
    }
    state
        .instances_of(workload.id)
        .filter(|i| i.role == InstanceRole::Replica && i.started.is_some())
        .filter_map(|i| Some((i.workload_slot()?.1, i.node?)))
        .collect()
}

fn served_sources<'a>(state: &'a State, workload: &WorkloadRecord) -> Vec<MountSource<'a>> {
    let running: BTreeSet<u64> = state
        .instances_of(workload.id)
        .filter(|i| i.state == InstanceState::Running)
        .filter_map(|i| Some(i.parent.replica()?.revision))
        .chain(workload.stable_revision)
        .collect();
    state
        .revisions_of(workload.id)
        .filter(|revision| revision.completed || running.contains(&revision.number))
        .flat_map(|revision| DataMount::all(&revision.spec))
        .map(|mount| mount.source)
        .collect()
}
