//! The effects of giving a workload another spec or replica count.

use prism_spec::{InstanceSpec, NamedVolume, WorkloadSpec, image_volume_name};

use super::DataEffect::{Abandon, Keep};
use super::mounts::{DataMount, MountedData};
use super::remount::{Finding, MountChange, image_declares};
use super::{DataImpact, DataKind};
use crate::{LostSource, State, replicas_after_apply, unmet_constraint};

const EXCLUDED: &str =
    "the constraints exclude that node, so the replica starts elsewhere without it";
pub(super) const TO_PER_NODE: &str = "per_node renumbers the replicas, so none of them gets it";
pub(super) const FROM_PER_NODE: &str =
    "without per_node, the replicas are renumbered and can start on other nodes";

/// Only an apply replaces lost data. After other changes, the replicas keep waiting for it.
pub(super) fn apply(state: &State, spec: &WorkloadSpec, restarts: bool) -> Vec<DataImpact> {
    let namespace = &spec.instance.namespace;
    let mut entries = match state.workload_named(namespace, &spec.name) {
        Some(old) if old.has_applied(spec) => return Vec::new(),
        Some(_) => change(state, spec, restarts),
        None => recreate(state, spec),
    };
    for lost in state.lost_data_for(spec) {
        let (kind, name) = match &lost.source {
            LostSource::Volume(key) => (
                DataKind::Volume,
                key.split('.').nth(1).unwrap_or(key).to_owned(),
            ),
            LostSource::Replica { slot, .. } => (DataKind::Files, format!("replica {slot}")),
        };
        let start = match lost.is_rolled_back() {
            true => "with older files",
            false => "empty",
        };
        let detail = format!(
            "the workload starts {start}, because {} to avoid that",
            lost.recovery()
        );
        let entry = DataImpact::new(Abandon, kind, name, detail).within(namespace);
        entries.push(entry.used_by(format!("workload {}", spec.name)));
    }
    entries
}

/// A workload that was removed without its volumes finds them again, if it may run on their node.
fn recreate(state: &State, spec: &WorkloadSpec) -> Vec<DataImpact> {
    let mut entries = super::kept::recreate(state, spec);
    for path in spec.instance.image_volumes() {
        for slot in 0..replicas_after_apply(None, spec) {
            let name = image_volume_name(&spec.name, slot, path);
            let key = NamedVolume::key(&spec.instance.namespace, &name, None);
            if let Some(volume) = state.volume(&key).filter(|it| it.is_available())
                && state.volume_node_for(&key, &spec.instance).is_none()
            {
                let entry = DataImpact::of_volume(Abandon, volume).because(EXCLUDED);
                entries.push(entry.used_by(format!("workload {}", spec.name)));
            }
        }
    }
    entries
}

pub(super) fn change(state: &State, spec: &WorkloadSpec, restarts: bool) -> Vec<DataImpact> {
    let workload = state
        .workload_named(&spec.instance.namespace, &spec.name)
        .filter(|old| !old.deleting);
    let Some((workload, old)) = workload.and_then(|w| Some((w, state.workload_spec(w.id)?))) else {
        return Vec::new();
    };
    let same = state.matching_revision(workload, spec);
    let update = SpecUpdate {
        state,
        old,
        new: spec,
        rolls_out: restarts || same.is_none_or(|same| same.number != workload.revision),
    };
    let mounts = MountChange::new(DataMount::all(old), &spec.instance);
    let judge = |data: &MountedData<'_>| {
        let (effect, detail) = mounts
            .shifted(&data.mount)
            .or_else(|| mounts.remounted(&data.mount, image_declares(old, data.mount.source)))
            .or_else(|| update.moved(data))
            .or_else(|| mounts.partly_hidden(&data.mount))?;
        // Correcting a deployment that never worked needs no consent.
        Some(data.entry(if data.has_served { effect } else { Keep }, &detail))
    };
    MountedData::all(state, workload)
        .iter()
        .filter_map(judge)
        .collect()
}

struct SpecUpdate<'a> {
    state: &'a State,
    old: &'a InstanceSpec,
    new: &'a WorkloadSpec,
    /// A change of revision releases slots from nodes that fail the constraints.
    rolls_out: bool,
}

impl SpecUpdate<'_> {
    /// Checks that the replica stays with data that the new spec still mounts.
    fn moved(&self, data: &MountedData<'_>) -> Option<Finding> {
        // Work with a managed volume can only be scheduled on that volume's node.
        if data.mount.managed.is_some() {
            return None;
        }
        let (workload, node) = (data.workload, self.state.node(data.node)?.record());
        let is_excluded = unmet_constraint(node, &self.new.instance.attached).is_some();
        let is_per_slot = data.mount.source.is_per_slot();
        let is_renumbered = is_per_slot && data.slot != node.no.0;
        let replicas = replicas_after_apply(Some(workload.replicas), self.new);
        let (effect, detail) = match (workload.policy.per_node, self.new.policy.per_node) {
            (true, true)
                if is_excluded
                    && self.rolls_out
                    && unmet_constraint(node, &self.old.attached).is_none() =>
            {
                (Keep, "the constraints exclude that node")
            }
            (false, per_node) if is_excluded && (self.rolls_out || per_node) => (Abandon, EXCLUDED),
            (false, true) if is_renumbered => (Abandon, TO_PER_NODE),
            (true, false)
                if self.state.nodes().nth(1).is_some()
                    || (is_per_slot && data.slot >= replicas) =>
            {
                (Abandon, FROM_PER_NODE)
            }
            (false, false) if is_per_slot && (replicas..workload.replicas).contains(&data.slot) => {
                (Keep, "scaling up uses it again")
            }
            _ => return None,
        };
        Some((effect, detail.to_owned()))
    }
}
