//! Remembers a stack's mounts at `down`, so that the next `up` returns to their data or reports the loss.

use std::collections::{BTreeMap, BTreeSet};

use prism_spec::{NamedVolume, StackSpec, WorkloadSpec};
use prism_types::{Name, NodeId};
use serde::{Deserialize, Serialize};

use super::DataEffect::{self, Abandon, Keep};
use super::mounts::{DataMount, MountSource, MountedData};
use super::{DataImpact, DataKind};
use crate::{StackRecord, State, unmet_constraint};

/// The data behind one writable mount at the time of a stack's `down`.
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
        // A service may not have run since the previous `down`.
        let mut all = stack.volumes.kept.clone();
        all.retain(|kept| {
            state
                .workload_named(&stack.namespace, &kept.workload)
                .is_none_or(|it| it.data_nodes.get(&kept.slot) == Some(&kept.node))
        });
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

    /// The unmanaged data that `spec` still uses, or whose service it leaves out.
    pub(crate) fn after_apply(state: &State, spec: &StackSpec) -> BTreeSet<Self> {
        let mut all = BTreeSet::new();
        for kept in stored(state, &spec.namespace, &spec.name) {
            let is_left_out = spec
                .services
                .iter()
                .all(|it| it.workload.name != kept.workload);
            if !kept.is_managed
                && kept
                    .check(state, spec)
                    .is_none_or(|(effect, _)| effect == Keep && is_left_out)
            {
                all.insert(kept.clone());
            }
        }
        all
    }

    /// Whether the service's constraints and managed volumes allow the node that has this data.
    fn is_reachable_by(&self, state: &State, service: &WorkloadSpec) -> bool {
        let attached = &service.instance.attached;
        let mut volume_nodes = attached
            .volumes
            .iter()
            .filter_map(|it| state.volume_node_for(it.managed.as_deref()?, &service.instance));
        volume_nodes.all(|node| node == self.node)
            && state
                .node(self.node)
                .is_some_and(|node| unmet_constraint(node.record(), attached).is_none())
    }

    fn is_mounted_by(&self, service: &WorkloadSpec) -> bool {
        DataMount::all(&service.instance)
            .iter()
            .any(|it| it.source.identify(&service.name, self.slot).1 == self.source)
    }

    fn check(&self, state: &State, spec: &StackSpec) -> Option<(DataEffect, String)> {
        let services = || spec.services.iter().map(|service| &service.workload);
        let has_node = state.node(self.node).is_some();
        let mut users = Vec::from_iter(services().filter(|it| self.is_mounted_by(it)));
        if users.iter().any(|it| it.name == self.workload) {
            users.retain(|it| it.name == self.workload);
        }
        if !users.is_empty() {
            // A managed volume's own record reports its loss.
            if self.is_managed || users.iter().any(|it| self.is_reachable_by(state, it)) {
                return None;
            }
            let cause = match has_node {
                true => "its constraints or volumes exclude that node".to_owned(),
                false => format!("node {} was removed", self.node),
            };
            let detail = format!("the service starts without that data, because {cause}");
            return Some((Abandon, detail));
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

fn stored<'a>(state: &'a State, namespace: &Name, name: &Name) -> Vec<&'a KeptMount> {
    let stack = state
        .stack(namespace, name)
        .or_else(|| state.removed_stack(namespace, name));
    stack.into_iter().flat_map(|it| &it.volumes.kept).collect()
}

impl State {
    /// For each slot of a service, the node that had its host paths or offered volumes at `down`.
    pub fn kept_data_nodes(&self, service: &WorkloadSpec) -> BTreeMap<u32, NodeId> {
        let spec = &service.instance;
        let is_bound = spec.has_node_data() && !service.policy.per_node;
        let Some(member) = spec.service.stack.as_ref().filter(|_| is_bound) else {
            return BTreeMap::new();
        };
        let mut kept = stored(self, &spec.namespace, &member.stack);
        kept.retain(|it| {
            !it.is_managed
                && it.is_mounted_by(service)
                && self.workload_named(&spec.namespace, &it.workload).is_none()
        });
        // A service without entries of its own may have been renamed.
        if kept.iter().any(|it| it.workload == service.name) {
            kept.retain(|it| it.workload == service.name);
        }
        kept.retain(|it| it.is_reachable_by(self, service));
        kept.iter().map(|it| (it.slot, it.node)).collect()
    }
}

/// The effects of applying a stack on the data that it kept at `down`.
pub(super) fn apply(state: &State, spec: &StackSpec) -> Vec<DataImpact> {
    let is_down = state.stack(&spec.namespace, &spec.name).is_none();
    let entry = |kept: &KeptMount| {
        let (effect, detail) = kept
            .check(state, spec)
            .filter(|(effect, _)| is_down || effect.is_loss())?;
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
    stored(state, &spec.namespace, &spec.name)
        .into_iter()
        .filter(|it| {
            state
                .workload_named(&spec.namespace, &it.workload)
                .is_none()
        })
        .filter_map(entry)
        .collect()
}
