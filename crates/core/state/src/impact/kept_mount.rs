//! The stored form of a removed workload's mounts.

use std::collections::BTreeSet;
use std::path::Path;

use prism_spec::NamedVolume;
use prism_types::{Name, NodeId};
use serde::{Deserialize, Serialize};

use super::mounts::{DataMount, MountSource, MountedData};
use super::remount::image_declares;
use crate::{DataSubject, StackRecord, State, WorkloadRecord};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum KeptKind {
    Named(Option<String>),
    HostPath,
    Image,
}

/// The data behind one writable mount at the time that its workload was removed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct KeptMount {
    pub(super) workload: Name,
    pub(super) slot: u32,
    pub(super) at: String,
    /// A volume's name, or an absolute host path.
    pub(super) source: String,
    kind: KeptKind,
    pub(super) is_managed: bool,
    /// Whether the image declared it as a `VOLUME`.
    pub(super) was_declared: bool,
    pub(super) per_node: bool,
    pub(super) node: NodeId,
}

impl KeptMount {
    pub(crate) fn all(state: &State, stack: &StackRecord) -> BTreeSet<Self> {
        let earlier = &stack.volumes.kept;
        let mut all = earlier.clone();
        all.retain(|it| {
            state
                .workload_named(&stack.namespace, &it.workload)
                .is_none()
        });
        for workload in stack.services.values().filter_map(|id| state.workload(*id)) {
            all.extend(Self::of_workload(state, workload, earlier));
        }
        all
    }

    /// `earlier` covers a service that has not run since the previous `down`.
    pub(crate) fn of_workload(
        state: &State,
        workload: &WorkloadRecord,
        earlier: &BTreeSet<Self>,
    ) -> BTreeSet<Self> {
        let mut all = BTreeSet::new();
        let Some(spec) = state.workload_spec(workload.id) else {
            return all;
        };
        let kept = |mount: &DataMount<'_>, slot: u32, node: NodeId| {
            let kind = match mount.source {
                MountSource::Named(_, subpath) => KeptKind::Named(subpath.map(str::to_owned)),
                MountSource::HostPath(_) => KeptKind::HostPath,
                MountSource::Image(_) => KeptKind::Image,
                MountSource::PoolDisk(_) => return None,
            };
            Some(Self {
                workload: workload.name.clone(),
                slot,
                at: mount.at.to_owned(),
                source: mount.source.identify(&workload.name, slot).1,
                is_managed: mount.managed.is_some() || kind == KeptKind::Image,
                kind,
                was_declared: image_declares(spec, mount.source),
                per_node: workload.policy.per_node,
                node,
            })
        };
        for data in MountedData::all(state, workload) {
            if data.has_served {
                all.extend(kept(&data.mount, data.slot, data.node));
            }
        }
        for mount in DataMount::all(spec).iter().filter(|it| it.is_writable) {
            for (slot, lost) in &workload.lost_slots {
                all.extend(kept(mount, *slot, lost.node));
            }
            for old in earlier.iter().filter(|it| it.workload == workload.name) {
                if old.mount().source == mount.source
                    && workload.data_nodes.get(&old.slot) == Some(&old.node)
                {
                    all.extend(kept(mount, old.slot, old.node));
                }
            }
        }
        all
    }

    pub(super) fn mount(&self) -> DataMount<'_> {
        let source = match &self.kind {
            KeptKind::Named(subpath) => MountSource::Named(&self.source, subpath.as_deref()),
            KeptKind::HostPath => MountSource::HostPath(Path::new(&self.source)),
            KeptKind::Image => MountSource::Image(&self.at),
        };
        DataMount {
            at: &self.at,
            source,
            is_writable: true,
            managed: None,
        }
    }

    /// The key of its volume, if Prism manages it.
    pub(crate) fn volume_key(&self, namespace: &Name) -> Option<String> {
        let name = self
            .source
            .parse::<Name>()
            .ok()
            .filter(|_| self.is_managed)?;
        Some(NamedVolume::key(namespace, &name, None))
    }
}

impl State {
    /// The best node for a removed volume of a stack that is down: the one that now has the data
    /// that was beside it, or else its own former node.
    pub fn kept_volume_node(&self, subject: &DataSubject) -> Option<NodeId> {
        let namespace = subject.namespace()?;
        let subject_of = |it: &KeptMount| it.volume_key(&namespace).map(DataSubject::Volume);
        let stacks = self.stacks().chain(self.removed_stacks.values());
        stacks
            .filter(|it| it.namespace == namespace)
            .find_map(|stack| {
                let kept = &stack.volumes.kept;
                let own = kept
                    .iter()
                    .find(|it| subject_of(it).as_ref() == Some(subject))?;
                let mut beside = Vec::from_iter(kept.iter().filter(|it| it.node == own.node));
                beside.sort_by_key(|it| it.workload != own.workload);
                let current = beside.into_iter().find_map(|it| match subject_of(it) {
                    Some(volume) => self.data_node(&volume),
                    None => Some(it.node),
                });
                current.or(Some(own.node))
            })
    }
}
