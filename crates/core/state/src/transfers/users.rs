//! Finds the data that must share a node, and the work that uses it.

use std::collections::{BTreeMap, BTreeSet};

use prism_spec::{Attachments, InstanceSpec};
use prism_types::{InstanceRole, Name, NodeId};

use crate::volumes::image_volume_keys;
use crate::{DataSubject, InstanceRecord, State, WorkloadRecord};

/// A replica slot, sandbox, agent program, job or schedule.
pub(super) struct DataUser<'a> {
    pub name: String,
    pub attached: &'a Attachments,
    pub spec: Option<&'a InstanceSpec>,
    pub slot: Option<(&'a WorkloadRecord, u32)>,
    pub data: Vec<DataSubject>,
}

/// Data that is connected through common users or `colocate` groups.
#[derive(Default)]
pub(super) struct DataGroup<'a> {
    /// Includes data that a user will create when it first runs.
    pub data: BTreeSet<DataSubject>,
    pub users: Vec<&'a DataUser<'a>>,
}

#[derive(Default)]
pub(super) struct UserIndex<'a> {
    users: Vec<DataUser<'a>>,
    by_data: BTreeMap<DataSubject, Vec<usize>>,
    by_colocation: BTreeMap<(Name, Name), Vec<usize>>,
}

pub(super) fn mounted(attached: &Attachments) -> Vec<DataSubject> {
    let keys = attached.volumes.iter().filter_map(|it| it.managed.clone());
    keys.map(DataSubject::Volume).collect()
}

fn slot_data(workload: &WorkloadRecord, spec: &InstanceSpec, slot: u32) -> Vec<DataSubject> {
    let mut data = mounted(&spec.attached);
    let keys = image_volume_keys(&workload.name, spec, slot);
    data.extend(keys.into_iter().map(DataSubject::Volume));
    data.extend(spec.has_pool_disks().then(|| DataSubject::Replica {
        namespace: workload.namespace.clone(),
        workload: workload.name.clone(),
        slot,
    }));
    data
}

impl<'a> DataUser<'a> {
    fn new(name: String, attached: &'a Attachments, spec: Option<&'a InstanceSpec>) -> Self {
        Self {
            name,
            attached,
            spec,
            slot: None,
            data: mounted(attached),
        }
    }

    fn colocation(&self) -> Option<(Name, Name)> {
        self.slot?.0.colocation_key()
    }
}

impl<'a> UserIndex<'a> {
    /// Reads all work. Only a move takes sandboxes along, because their files have no backups.
    pub fn new(state: &'a State, with_sandboxes: bool) -> Self {
        let mut index = Self::default();
        for workload in state.workloads().filter(|it| !it.deleting) {
            index.add_workload(state, workload);
        }
        for sandbox in state.sandboxes() {
            if with_sandboxes
                && sandbox.node.is_some()
                && (!sandbox.state.is_final() || sandbox.awaits_restart())
            {
                let (name, spec) = (format!("sandbox {}", sandbox.id), &*sandbox.spec);
                index.add(DataUser {
                    data: state.data_used_by(sandbox),
                    ..DataUser::new(name, &spec.attached, Some(spec))
                });
            }
        }
        for spec in state.agent_specs() {
            index.add(DataUser::new(
                "an agent".to_owned(),
                &spec.attached,
                Some(spec),
            ));
        }
        for job in state.active_jobs() {
            index.add(DataUser::new(
                format!("job {}", job.spec().name),
                &job.spec().attached,
                None,
            ));
        }
        for (kind, name, spec) in state.deferred_specs() {
            let user = format!("{kind} {name}");
            index.add(DataUser::new(user, &spec.attached, None));
        }
        index
    }

    fn add_workload(&mut self, state: &'a State, workload: &'a WorkloadRecord) {
        let Some(spec) = state.workload_spec(workload.id).map(|it| &**it) else {
            return;
        };
        if slot_data(workload, spec, 0).is_empty() && workload.colocation_group().is_none() {
            return;
        }
        let mut slots = BTreeSet::from_iter(
            state.slot_numbers(workload.policy.per_node, workload.replicas.max(1)),
        );
        slots.extend(
            workload
                .data_nodes
                .keys()
                .chain(workload.lost_slots.keys())
                .copied(),
        );
        for slot in slots {
            self.add(DataUser {
                name: format!("workload {}", workload.name),
                attached: &spec.attached,
                spec: Some(spec),
                slot: Some((workload, slot)),
                data: slot_data(workload, spec, slot),
            });
        }
    }

    fn add(&mut self, user: DataUser<'a>) {
        let position = self.users.len();
        for subject in &user.data {
            self.by_data
                .entry(subject.clone())
                .or_default()
                .push(position);
        }
        if let Some(key) = user.colocation() {
            self.by_colocation.entry(key).or_default().push(position);
        }
        self.users.push(user);
    }

    pub fn all_data(&self) -> impl Iterator<Item = &DataSubject> {
        self.by_data.keys()
    }

    pub fn group(&self, subjects: &[DataSubject]) -> DataGroup<'_> {
        let mut group = DataGroup::default();
        let (mut seen, mut colocations) = (BTreeSet::new(), BTreeSet::new());
        let mut data = subjects.to_vec();
        while let Some(subject) = data.pop() {
            if !group.data.insert(subject.clone()) {
                continue;
            }
            let mut positions = self.by_data.get(&subject).cloned().unwrap_or_default();
            while let Some(position) = positions.pop() {
                if !seen.insert(position) {
                    continue;
                }
                let user = &self.users[position];
                group.users.push(user);
                data.extend_from_slice(&user.data);
                if let Some(key) = user.colocation()
                    && colocations.insert(key.clone())
                {
                    positions.extend_from_slice(&self.by_colocation[&key]);
                }
            }
        }
        group
    }
}

impl State {
    /// The data that an instance reads or writes.
    pub(super) fn data_used_by(&self, instance: &InstanceRecord) -> Vec<DataSubject> {
        let spec = &instance.spec;
        let mut data = match self.workload_of(instance).zip(instance.workload_slot()) {
            _ if instance.role == InstanceRole::Prefetch => Vec::new(),
            Some((workload, (_, slot))) => slot_data(workload, spec, slot),
            None => mounted(&spec.attached),
        };
        data.extend(instance.is_sandbox().then(|| DataSubject::Sandbox {
            namespace: spec.namespace.clone(),
            id: instance.id,
        }));
        data
    }

    /// The node that has the data, or else the one that lost it.
    pub fn last_data_node(&self, subject: &DataSubject) -> Option<NodeId> {
        self.data_node(subject).or_else(|| match subject {
            DataSubject::Volume(key) => Some(self.volume(key)?.node),
            DataSubject::Replica {
                namespace,
                workload,
                slot,
            } => Some(
                self.workload_named(namespace, workload)?
                    .lost_slots
                    .get(slot)?
                    .node,
            ),
            _ => None,
        })
    }

    /// Whether a transfer has taken one of a slot's volumes away from `node`.
    pub(crate) fn has_moved_from(
        &self,
        workload: &WorkloadRecord,
        spec: &InstanceSpec,
        slot: u32,
        node: NodeId,
    ) -> bool {
        slot_data(workload, spec, slot).iter().any(|subject| {
            matches!(subject, DataSubject::Volume(key)
                if self.volume(key).is_some_and(|it| it.generation > 0)
                    && self.volume_on(key, node).is_none_or(|it| !it.is_available()))
        })
    }
}
