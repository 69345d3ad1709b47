//! Chooses the node for a new copy, and checks that the data's users can run there.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use prism_types::{Bytes, NodeId, Reason, Rejection, Resources, VolumeAccess};

use super::users::{DataGroup, DataUser, mounted};
use super::{TransferStep, wrong_state};
use crate::{DataSubject, Node, OperationKind, PoolDemand, State, instance_mismatch};

/// The first data format whose workers run data tasks.
const DATA_TASK_FORMAT: u32 = 4;
const REASONS_MAX: usize = 3;

pub(super) struct TargetSearch<'a> {
    pub state: &'a State,
    pub kind: &'a OperationKind,
    pub subjects: &'a [DataSubject],
    pub group: &'a DataGroup<'a>,
}

impl DataGroup<'_> {
    pub fn demand(&self) -> Resources {
        let running = self.users.iter().filter(|user| {
            user.slot.is_some_and(|(it, slot)| {
                !it.stopped && !it.policy.per_node && !it.policy.one_shot && slot < it.replicas
            })
        });
        running
            .filter_map(|it| it.spec)
            .fold(Resources::default(), |sum, spec| {
                sum.plus(&spec.reserves(), 1)
            })
    }
}

impl DataUser<'_> {
    /// Why the user cannot follow `subjects` to another node.
    pub fn immovable_reason(&self, state: &State, subjects: &[DataSubject]) -> Option<String> {
        let ((workload, slot), name) = (self.slot?, &self.name);
        if workload.policy.per_node {
            let shared = mounted(self.attached);
            let has_own = self
                .data
                .iter()
                .any(|it| subjects.contains(it) && !shared.contains(it));
            return has_own.then(|| format!("{name} has separate data on each node"));
        }
        let node = state.node(*workload.data_nodes.get(&slot)?)?.record();
        if state
            .data_node(subjects.first()?)
            .is_some_and(|it| it != node.id)
        {
            return Some(format!("{name} uses another copy on node {}", node.name));
        }
        let paths = self.attached.paths.iter().filter(|it| !it.read_only);
        let disks = self.spec?.vm().into_iter().flat_map(|vm| &vm.disks);
        let offered = self.attached.volumes.iter().filter(|it| {
            !it.is_managed()
                && it.read_only != Some(true)
                && node.offers.volumes.get(&it.name) != Some(&VolumeAccess::ReadOnly)
        });
        let local = paths
            .map(|it| it.path.as_str())
            .chain(disks.filter_map(|it| it.path()))
            .chain(offered.map(|it| it.name.as_str()))
            .next()?;
        Some(format!(
            "{name} also writes to {local} on node {}, which is not a managed volume",
            node.name
        ))
    }
}

impl TargetSearch<'_> {
    /// Returns `wanted` if it is suitable, or by default the data's former node, or else the
    /// suitable node with the most free memory.
    pub fn choose(&self, wanted: Option<NodeId>) -> Result<NodeId, Rejection> {
        let (state, subject) = (self.state, &self.subjects[0]);
        let source = state.last_data_node(subject);
        let required = self.required_node(wanted)?;
        if let Some(node) = required.filter(|it| Some(*it) == source) {
            return Ok(node);
        }
        let promised = self.promised_capacity();
        let free = |node: &Node| {
            promised
                .get(&node.record().id)
                .map_or(node.free(), |it| node.free().minus(it, 1))
        };
        let mut nodes = match required.or(wanted) {
            Some(id) => vec![state.find_node(&id.to_string())?],
            None => Vec::from_iter(state.nodes()),
        };
        let preferred = source.or_else(|| state.kept_volume_node(subject));
        nodes.sort_by_key(|it| {
            (
                !it.is_schedulable(),
                Some(it.record().id) != preferred,
                Reverse(free(it).memory.0),
            )
        });
        let mut reasons = Vec::new();
        for node in nodes {
            match self.mismatch(node, &free(node)) {
                Some(why) => reasons.push(format!("{} {why}", node.record().name)),
                None => return Ok(node.record().id),
            }
        }
        reasons.truncate(REASONS_MAX);
        Err(Rejection::new(
            Reason::NoPlacement,
            format!("no suitable node for {subject}: {}", reasons.join("; ")),
        ))
    }

    /// The node of the data that stays where it is.
    fn required_node(&self, wanted: Option<NodeId>) -> Result<Option<NodeId>, Rejection> {
        let (state, first) = (self.state, &self.subjects[0]);
        let leaves = matches!(
            self.kind,
            OperationKind::Move { .. } | OperationKind::Recover { .. }
        );
        let mut required = None;
        for subject in self.subjects.iter().chain(&self.group.data) {
            let Some(node) = state.data_node(subject).and_then(|id| state.node(id)) else {
                continue;
            };
            let (id, name) = (node.record().id, &node.record().name);
            let (is_own, is_online) = (
                self.subjects.contains(subject),
                state.online_node(id).is_some(),
            );
            if is_own && (leaves || (!is_online && wanted.is_some())) {
                continue;
            }
            if !is_online {
                return Err(wrong_state(format!(
                    "{subject} is on node {name}, which is offline; if the node is lost, run: prismctl node recover {name}"
                )));
            }
            if required.or(wanted).is_some_and(|it| it != id)
                || (leaves && state.data_node(first) == Some(id))
            {
                return Err(wrong_state(match is_own {
                    true => format!(
                        "{subject} is on node {name}; to change that, use `prismctl volume move`"
                    ),
                    false => {
                        format!("{first} is used together with {subject}, which is on node {name}")
                    }
                }));
            }
            required = Some(id);
        }
        Ok(required)
    }

    fn promised_capacity(&self) -> BTreeMap<NodeId, Resources> {
        let mut promised = BTreeMap::<NodeId, Resources>::new();
        let others = self
            .state
            .active_operations()
            .filter(|it| it.subjects != self.subjects);
        for transfer in others
            .filter_map(|it| it.transfer.as_ref())
            .filter(|it| it.step < TransferStep::Switch)
        {
            let sum = promised.entry(transfer.target).or_default();
            *sum = sum.plus(&transfer.demand, 1);
        }
        promised
    }

    fn mismatch(&self, node: &Node, free: &Resources) -> Option<String> {
        let (state, record) = (self.state, node.record());
        if !node.is_schedulable() {
            return Some("is offline, cordoned or draining".to_owned());
        }
        if record.pool.is_some() {
            return Some("belongs to a pool, which keeps no volumes".to_owned());
        }
        if (1..DATA_TASK_FORMAT).contains(&record.facts.data_format) {
            return Some("runs an older version; upgrade it".to_owned());
        }
        for subject in self.subjects {
            if state.data_node(subject) == Some(record.id) {
                return Some("already has it".to_owned());
            }
            if let Some(why) = state.disk_obstacle(subject, record.id) {
                return Some(why);
            }
            if let DataSubject::Volume(key) = subject
                && state
                    .volume_on(key, record.id)
                    .is_some_and(|it| it.is_present() && !it.is_rolled_back())
            {
                return Some(crate::NodeMismatch::old_copy(record, &subject.name()).message);
            }
        }
        if state.last_data_node(&self.subjects[0]) == Some(record.id) {
            return None;
        }
        let is_user = |slot: crate::WorkloadSlot| {
            self.group.users.iter().any(|user| {
                user.slot
                    .is_some_and(|(it, number)| (it.id, number) == slot)
            })
        };
        let placed = state
            .instances_on(node)
            .filter(|it| it.workload_slot().is_some_and(is_user));
        let free = placed.fold(*free, |sum, it| sum.plus(&it.spec.reserves(), 1));
        self.user_mismatch(node).or_else(|| {
            (!self.group.demand().fits(&free))
                .then(|| "has too little free capacity for the workloads that use it".to_owned())
        })
    }

    fn user_mismatch(&self, node: &Node) -> Option<String> {
        let (state, mut record) = (self.state, node.record().clone());
        for subject in &self.group.data {
            if let DataSubject::Volume(key) = subject {
                record.offers.managed_volumes.insert(key.clone(), Bytes(0));
            }
        }
        let mut disks = PoolDemand::default();
        self.group.users.iter().find_map(|user| {
            let name = &user.name;
            let is_bound_here = user
                .slot
                .is_some_and(|(it, slot)| it.data_nodes.get(&slot) == Some(&record.id));
            if !is_bound_here && let Some(why) = user.immovable_reason(state, self.subjects) {
                return Some(format!("cannot take it, because {why}"));
            }
            let why = match user.spec {
                Some(spec) if !spec.resources.fits(&record.capacity) => {
                    return Some(format!("is too small for {name}"));
                }
                Some(spec) => {
                    let slot = user.slot.map(|(it, slot)| (it.id, slot));
                    let shortage = state.storage_shortage(node, spec, slot, &disks);
                    disks.add(node, spec, slot);
                    instance_mismatch(&record, spec).or(shortage)
                }
                None => crate::lacks_attached(&record, user.attached),
            }?;
            Some(format!("cannot run {name}: it {why}"))
        })
    }
}
