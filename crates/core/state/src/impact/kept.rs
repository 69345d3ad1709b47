//! Remembers a stack's mounts at `down`, so that the next `up` can be compared with them.

use std::collections::BTreeSet;

use prism_spec::{NamedVolume, StackSpec, WorkloadSpec};
use prism_types::{Name, NodeId};
use serde::{Deserialize, Serialize};

use super::DataEffect::{self, Abandon, Keep};
use super::mounts::{DataMount, MountSource, MountedData};
use super::{DataImpact, DataKind};
use crate::{StackRecord, State};

/// The data behind one writable mount of a stack that is down.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct KeptMount {
    workload: Name,
    slot: u32,
    at: String,
    /// A volume's name, or an absolute host path.
    source: String,
    is_managed: bool,
    node: NodeId,
}

impl KeptMount {
    pub(crate) fn all(state: &State, stack: &StackRecord) -> BTreeSet<Self> {
        let mut all = BTreeSet::new();
        for workload in stack.services.values().filter_map(|id| state.workload(*id)) {
            let kept = |mount: &DataMount<'_>, slot: u32, node: NodeId| Self {
                workload: workload.name.clone(),
                slot,
                at: mount.at.to_owned(),
                source: mount.source.identify(&workload.name, slot).1,
                is_managed: mount.managed.is_some()
                    || matches!(mount.source, MountSource::Image(_)),
                node,
            };
            for data in MountedData::all(state, workload) {
                // A global service is not tied to any one node.
                if data.has_served && !workload.policy.per_node {
                    all.insert(kept(&data.mount, data.slot, data.node));
                }
            }
            let Some(spec) = state.workload_spec(workload.id) else {
                continue;
            };
            for mount in DataMount::all(spec).iter().filter(|it| it.is_writable) {
                for (slot, lost) in &workload.lost_slots {
                    all.insert(kept(mount, *slot, lost.node));
                }
            }
        }
        all
    }

    fn is_mounted_by(&self, service: &WorkloadSpec) -> bool {
        DataMount::all(&service.instance)
            .iter()
            .any(|it| it.source.identify(&service.name, self.slot).1 == self.source)
    }

    fn check(&self, state: &State, spec: &StackSpec) -> Option<(DataEffect, String)> {
        let services = || spec.services.iter().map(|service| &service.workload);
        let has_node = state.node(self.node).is_some();
        if services().any(|it| self.is_mounted_by(it)) {
            // A managed volume's own record reports its loss.
            let detail = format!(
                "node {} was removed, so the service starts without that data",
                self.node
            );
            return (!self.is_managed && !has_node).then_some((Abandon, detail));
        }
        let volume = self
            .source
            .parse::<Name>()
            .ok()
            .and_then(|name| state.volume(&NamedVolume::key(&spec.namespace, &name, None)));
        if !has_node || (self.is_managed && volume.is_none_or(|it| it.is_lost())) {
            return None;
        }
        let replacement = services()
            .filter(|it| it.name == self.workload)
            .flat_map(|it| DataMount::all(&it.instance))
            .find(|it| it.is_writable && it.at == self.at);
        Some(match replacement {
            // The user may have moved a host directory while the stack was down.
            Some(next) => (
                if self.is_managed { Abandon } else { Keep },
                format!("{} takes its place as {}", next.source.describe(), self.at),
            ),
            None => (Keep, format!("it is no longer mounted as {}", self.at)),
        })
    }
}

/// The effects of applying a stack on the data that it kept at `down`.
pub(super) fn apply(state: &State, spec: &StackSpec) -> Vec<DataImpact> {
    let Some(stack) = state.removed_stack(&spec.namespace, &spec.name) else {
        return Vec::new();
    };
    let entry = |kept: &KeptMount| {
        let (effect, detail) = kept.check(state, spec)?;
        let kind = match kept.source.starts_with('/') {
            true => DataKind::HostPath,
            false => DataKind::Volume,
        };
        let entry = DataImpact::new(effect, kind, &kept.source, detail).within(&spec.namespace);
        Some(
            entry
                .on(Some(kept.node))
                .used_by(format!("workload {}", kept.workload)),
        )
    };
    stack.volumes.kept.iter().filter_map(entry).collect()
}
