//! Finds the lost data that keeps a replica from starting.

use std::collections::BTreeSet;
use std::fmt;

use prism_spec::{InstanceSpec, NamedVolume, WorkloadSpec};
use prism_types::{Name, NodeId, WorkloadId};
use serde::{Deserialize, Serialize};

use super::record::name_from_key;
use super::{VolumeRecord, image_volume_keys};
use crate::{DataSubject, InstanceRecord, State, WorkloadRecord, replicas_after_apply};

/// Data of a slot that was lost and has no volume record: VM disks, host paths or offered volumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostSlot {
    /// The node that had the data.
    pub node: NodeId,
    /// The name of that node.
    pub node_name: Name,
    /// Whether the node had reported VM disks for the slot.
    pub had_disks: bool,
}

/// Where a loss is recorded.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LostSource {
    /// The managed volume with this key.
    Volume(String),
    /// An entry of [`WorkloadRecord::lost_slots`].
    Replica {
        /// The workload.
        workload: WorkloadId,
        /// The replica number.
        slot: u32,
    },
}

/// Data that must come back, or be abandoned, before work can start.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LostData {
    /// Where the loss is recorded.
    pub source: LostSource,
    /// The node that had the data.
    pub node: NodeId,
    /// The name of that node.
    pub node_name: Name,
    subject: String,
    is_node_removed: bool,
    is_rolled_back: bool,
    has_backup: bool,
}

impl LostData {
    /// Names the data, such as `volume db`.
    pub fn subject(&self) -> String {
        self.subject.clone()
    }

    /// Whether the node still has an older version of the data.
    pub fn is_rolled_back(&self) -> bool {
        self.is_rolled_back
    }

    /// The cause, and how to get the data back.
    pub fn recovery(&self) -> String {
        let (id, name) = (self.node, &self.node_name);
        let backup = match self.has_backup {
            true => format!("restore the latest backup with `prismctl node recover {name}`, or "),
            false => String::new(),
        };
        match self.is_node_removed {
            false if self.is_rolled_back => format!(
                "its files on node {name} went back in time, as after a return to a disk snapshot; {backup}put the newer files back"
            ),
            true => format!(
                "node {name} ({id}) was removed; {backup}bring that node back with its data"
            ),
            false => {
                format!("node {name} no longer has the files; {backup}restore them on that node")
            }
        }
    }

    /// The cause, and the ways out for a workload.
    pub fn explain(&self) -> String {
        let removal = match &self.source {
            LostSource::Volume(key) if self.is_rolled_back => {
                let (recovery, name) = (self.recovery(), name_from_key(key));
                return format!(
                    "{recovery}, or use the older files with `prismctl volume accept {name}`"
                );
            }
            LostSource::Volume(key) => {
                format!(", or after `prismctl volume rm {}`", name_from_key(key))
            }
            LostSource::Replica { .. } => String::new(),
        };
        format!(
            "{}, or start empty by deploying with --accept-data-loss{removal}",
            self.recovery()
        )
    }
}

impl fmt::Display for LostData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.is_rolled_back { "held" } else { "lost" };
        write!(f, "{} is {state}: {}", self.subject, self.explain())
    }
}

impl State {
    /// Describes the loss of a volume.
    pub fn volume_loss(&self, volume: &VolumeRecord) -> LostData {
        LostData {
            source: LostSource::Volume(volume.key.clone()),
            node: volume.node,
            node_name: volume.node_name.clone(),
            subject: format!("volume {}", volume.name()),
            is_node_removed: self.node(volume.node).is_none(),
            is_rolled_back: volume.is_rolled_back(),
            has_backup: self
                .current_backups(&DataSubject::Volume(volume.key.clone()))
                .next()
                .is_some(),
        }
    }

    /// The refusal for a request that needs a lost volume and cannot replace it.
    pub fn lost_volume_message(&self, key: &str) -> Option<String> {
        let volume = self.volume(key).filter(|it| it.is_lost())?;
        if volume.is_rolled_back() {
            return Some(self.volume_loss(volume).to_string());
        }
        let (name, recovery) = (volume.name(), self.volume_loss(volume).recovery());
        Some(format!(
            "volume {name} is lost: {recovery}, or give up the data with `prismctl volume rm {name}` and create the volume again"
        ))
    }

    /// A cheap test that is `false` if no slot of the workload has lost data.
    pub fn may_have_lost_data(&self, workload: &WorkloadRecord) -> bool {
        !workload.lost_slots.is_empty() || self.volumes.has_lost(&workload.namespace)
    }

    /// The lost data that applying `spec` has to abandon.
    pub fn lost_data_for(&self, spec: &WorkloadSpec) -> Vec<LostData> {
        let old = self.workload_named(&spec.instance.namespace, &spec.name);
        let replicas = replicas_after_apply(old.map(|old| old.replicas), spec);
        let mut lost = BTreeSet::new();
        // An apply creates named volumes even if it starts no replica.
        for slot in self.slot_numbers(spec.policy.per_node, replicas.max(1)) {
            let node = old.and_then(|old| old.data_nodes.get(&slot).copied());
            lost.extend(self.lost_copies(&spec.name, &spec.instance, slot, node));
            let old = old.filter(|_| !spec.policy.per_node);
            lost.extend(old.and_then(|old| self.lost_slot(old, &spec.instance, slot)));
        }
        lost.into_iter().collect()
    }

    /// The first lost data that a slot needs for the target revision.
    pub fn lost_data_of_slot(&self, workload: &WorkloadRecord, slot: u32) -> Option<LostData> {
        let node = workload.data_nodes.get(&slot).copied();
        self.first_loss(workload, self.workload_spec(workload.id)?, slot, node)
    }

    /// The first lost data that a workload's instance mounts.
    pub fn lost_data_of_instance(&self, instance: &InstanceRecord) -> Option<LostData> {
        let (workload, (_, slot)) = (self.workload_of(instance)?, instance.workload_slot()?);
        let node = instance.node.or(workload.data_nodes.get(&slot).copied());
        self.first_loss(workload, &instance.spec, slot, node)
    }

    /// The first lost data that any slot of a workload needs.
    pub fn lost_data_of_workload(&self, workload: &WorkloadRecord) -> Option<LostData> {
        if !self.may_have_lost_data(workload) {
            return None;
        }
        let slots = self.slot_numbers(workload.policy.per_node, workload.replicas);
        slots
            .into_iter()
            .find_map(|slot| self.lost_data_of_slot(workload, slot))
    }

    /// The lost data that leaves the node of a workload's `colocate` group undecided.
    pub fn lost_data_of_group(&self, workload: &WorkloadRecord) -> Option<LostData> {
        let (namespace, group) = (&workload.namespace, workload.colocation_group()?);
        self.colocated(namespace, group)
            .find_map(|member| self.lost_data_of_workload(member))
            .filter(|_| self.colocation_node(namespace, group).is_none())
    }

    fn first_loss(
        &self,
        workload: &WorkloadRecord,
        spec: &InstanceSpec,
        slot: u32,
        node: Option<NodeId>,
    ) -> Option<LostData> {
        let copies = self.lost_copies(&workload.name, spec, slot, node);
        copies
            .into_iter()
            .next()
            .or_else(|| self.lost_slot(workload, spec, slot))
    }

    /// A copy on another node than the slot's may be out of date, so it does not undo a loss.
    fn lost_copies(
        &self,
        workload: &Name,
        spec: &InstanceSpec,
        slot: u32,
        node: Option<NodeId>,
    ) -> Vec<LostData> {
        if !self.volumes.has_lost(&spec.namespace) {
            return Vec::new();
        }
        let named = spec.attached.volumes.iter().filter(|it| it.is_managed());
        named
            .map(|volume| NamedVolume::key(&spec.namespace, &volume.name, None))
            .chain(image_volume_keys(workload, spec, slot))
            .filter(|key| {
                let own = node.and_then(|node| self.volume_on(key, node));
                !own.is_some_and(VolumeRecord::is_available)
            })
            .flat_map(|key| self.volume_copies(&key))
            .filter(|copy| copy.is_lost())
            .map(|copy| self.volume_loss(copy))
            .collect()
    }

    fn lost_slot(
        &self,
        workload: &WorkloadRecord,
        spec: &InstanceSpec,
        slot: u32,
    ) -> Option<LostData> {
        let lost = workload
            .lost_slots
            .get(&slot)
            .filter(|_| !workload.policy.per_node)?;
        let data = spec.unmanaged_data(|_| true)?;
        let disks = DataSubject::Replica {
            namespace: workload.namespace.clone(),
            workload: workload.name.clone(),
            slot,
        };
        Some(LostData {
            source: LostSource::Replica {
                workload: workload.id,
                slot,
            },
            node: lost.node,
            node_name: lost.node_name.clone(),
            subject: format!("{data} of replica {slot} of {}", workload.name),
            is_node_removed: self.node(lost.node).is_none(),
            is_rolled_back: false,
            has_backup: self.current_backups(&disks).next().is_some(),
        })
    }
}
