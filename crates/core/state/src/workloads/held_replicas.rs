//! Keeps controllers from discarding the replica of an app that has a database outside volumes.
//!
//! Controllers cannot ask nodes, so the leader stores the answers in the instance records. A replica
//! is held until its node has answered that it has no database.

use std::collections::BTreeSet;

use prism_types::{Condition, ConditionKind, InstanceState, NodeId, OwnFiles, WorkloadId};

use crate::{
    DiscardedReplica, InstanceRecord, NodeRecord, OwnFilesVerdict, State, SurveyedReplica,
    WorkloadRecord,
};

impl InstanceRecord {
    fn has_known_database(&self) -> bool {
        self.databases.as_ref().is_some_and(|it| !it.is_empty())
    }
}

impl State {
    /// The replica and its node, if no user has accepted the loss of its databases. Drains and the
    /// removal of a pool ask for that consent when they start.
    fn protected(&self, instance: &InstanceRecord) -> Option<(DiscardedReplica, &NodeRecord)> {
        if !instance.spec.runs_app_code() || !instance.has_own_files() {
            return None;
        }
        let replica = self.discarded(instance.id, None)?;
        let node = self.node(replica.node)?.record();
        let pool = node.pool.as_ref().and_then(|name| self.pool(name));
        let is_released = node.drain.is_some() || pool.is_some_and(|it| it.deleting);
        (replica.is_protected() && !is_released).then_some((replica, node))
    }

    /// Whether a controller must leave this replica on its node, because it may have a database.
    pub fn is_held_replica(&self, instance: &InstanceRecord) -> bool {
        (instance.databases.is_none() || instance.has_known_database())
            && self.protected(instance).is_some()
    }

    /// Whether a replica with a database is on an offline node. A replacement would start without
    /// that database, and the node would delete it when it returns.
    pub fn is_held_offline(&self, instance: &InstanceRecord) -> bool {
        instance.disconnected && instance.has_known_database() && self.is_held_replica(instance)
    }

    /// All replicas that could be held, and whose nodes can be asked.
    pub fn reachable_protected_replicas(&self) -> Vec<DiscardedReplica> {
        self.app_code_workloads()
            .flat_map(|it| self.instances_of(it.id))
            .filter(|it| !it.disconnected)
            .filter_map(|it| Some(self.protected(it)?.0))
            .collect()
    }

    fn app_code_workloads(&self) -> impl Iterator<Item = &WorkloadRecord> {
        let runs_code = |id| self.workload_spec(id).is_some_and(|it| it.runs_app_code());
        self.workloads()
            .filter(move |it| !it.deleting && runs_code(it.id))
    }

    /// The nodes that have the files of a held replica.
    pub fn nodes_with_held_replicas(&self) -> BTreeSet<NodeId> {
        self.app_code_workloads()
            .flat_map(|it| self.instances_of(it.id))
            .filter(|it| self.is_held_replica(it))
            .filter_map(|it| it.node.or(it.disk_node))
            .collect()
    }

    /// The fewest replicas with which a workload keeps every database that is known.
    pub fn replicas_for_databases(&self, id: WorkloadId) -> u32 {
        self.instances_of(id)
            .filter(|it| it.has_known_database() && self.is_held_replica(it))
            .filter_map(|it| Some(it.parent.replica()?.slot + 1))
            .max()
            .unwrap_or(0)
    }

    /// The replicas whose databases must be looked for before a workload shrinks to `replicas`.
    pub fn protected_above(&self, id: WorkloadId, replicas: u32) -> Vec<DiscardedReplica> {
        self.instances_of(id)
            .filter_map(|it| Some(self.protected(it)?.0))
            .filter(|it| it.slot >= replicas)
            .collect()
    }

    /// The replicas whose stored answer is missing or can change while a controller depends on it.
    pub fn replicas_to_survey(&self) -> Vec<DiscardedReplica> {
        let mut due = Vec::new();
        for workload in self.app_code_workloads() {
            for instance in self.instances_of(workload.id) {
                let Some((replica, node)) = self.protected(instance) else {
                    continue;
                };
                let is_due = match instance.state {
                    InstanceState::Pending | InstanceState::Stopped | InstanceState::Failed => {
                        instance.databases.is_none()
                    }
                    _ if node.pool.is_some() => true,
                    _ => workload.policy.scale.is_some() && instance.has_known_database(),
                };
                due.extend(is_due.then_some(replica));
            }
        }
        due
    }

    /// One condition for each workload in which a held replica stops a controller.
    pub fn held_replica_conditions(&self) -> Vec<Condition> {
        self.app_code_workloads()
            .filter_map(|it| self.held_replica_condition(it))
            .collect()
    }

    fn held_replica_condition(&self, workload: &WorkloadRecord) -> Option<Condition> {
        let (mut surveyed, mut effects) = (Vec::new(), Vec::new());
        let instances = self.instances_of(workload.id);
        for instance in instances.filter(|it| self.is_held_replica(it)) {
            let (replica, node) = self.protected(instance)?;
            let Some(effect) = describe_hold(workload, instance, node) else {
                continue;
            };
            effects.push((node.leaves.is_some(), replica.slot, effect));
            let files = instance.databases.as_ref().map(|it| OwnFiles {
                databases: it.to_vec(),
                ..OwnFiles::default()
            });
            surveyed.push(SurveyedReplica::new(replica, files));
        }
        let (will_be_lost, slot, effect) = effects.into_iter().max()?;
        let message = match OwnFilesVerdict::of(&surveyed).entries.first() {
            Some(it) => format!(
                "replica {slot} {effect}. Database {}: {}",
                it.name, it.detail
            ),
            None => format!(
                "replica {slot} {effect}. Its node has not reported whether it has a database"
            ),
        };
        let key = ConditionKind::AppDatabase
            .of(workload.name.as_str())
            .in_namespace(&workload.namespace);
        Some(match will_be_lost {
            true => key.critical(message),
            false => key.warning(message),
        })
    }
}

/// The effect of holding a replica, if it has one now.
fn describe_hold(
    workload: &WorkloadRecord,
    instance: &InstanceRecord,
    node: &NodeRecord,
) -> Option<String> {
    let name = &node.name;
    if let Some(leaves) = node.leaves.filter(|_| node.pool.is_some()) {
        Some(format!(
            "keeps machine {name} in its pool, and loses its files when that machine reaches its max_lifetime at {}",
            leaves.utc()
        ))
    } else if instance.disconnected && instance.has_known_database() {
        Some(format!(
            "is not replaced while node {name}, which has its files, is offline; if that node is gone for good, run `prismctl node rm {name}`"
        ))
    } else if instance.state == InstanceState::Pending {
        Some(format!(
            "can start only on node {name}, which has its files"
        ))
    } else {
        let is_scaled = workload.policy.scale.is_some() && !workload.stopped;
        (is_scaled && instance.has_known_database())
            .then(|| "is not removed by autoscaling, which would delete its files".to_owned())
    }
}
