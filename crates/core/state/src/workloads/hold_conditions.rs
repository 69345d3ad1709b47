//! Reports the replicas that are held or set aside because of a database.

use prism_types::{Condition, ConditionKind, InstanceState, NodeState};

use crate::{
    DataKind, InstanceRecord, NodeRecord, OwnFilesVerdict, State, SurveyedReplica, WorkloadRecord,
};

impl State {
    /// One condition for each workload in which a held replica stops a controller.
    pub fn held_replica_conditions(&self) -> Vec<Condition> {
        self.app_code_workloads()
            .filter_map(|it| self.held_replica_condition(it))
            .collect()
    }

    fn held_replica_condition(&self, workload: &WorkloadRecord) -> Option<Condition> {
        let message = self.describe_holds(workload, self.instances_of(workload.id))?;
        let key = ConditionKind::AppDatabase
            .of(workload.name.as_str())
            .in_namespace(&workload.namespace);
        Some(key.warning(message))
    }

    /// Describes the most important hold among these replicas of a workload.
    pub(super) fn describe_holds<'a>(
        &self,
        workload: &WorkloadRecord,
        instances: impl Iterator<Item = &'a InstanceRecord>,
    ) -> Option<String> {
        let held = instances.filter(|it| self.is_held_replica(it));
        let mut holds = Vec::from_iter(held.filter_map(|instance| {
            let effect = describe_hold(workload, instance, self.protected(instance)?.1)?;
            let replica = self.discarded(instance.id, self.workload_spec(workload.id))?;
            Some((effect, SurveyedReplica::new(replica, None)))
        }));
        // A database that the app no longer uses matters most, and is judged without the others.
        let is_unused_database =
            |it: &SurveyedReplica| it.replica.is_set_aside && it.databases().next().is_some();
        if let Some(index) = holds.iter().position(|it| is_unused_database(&it.1)) {
            holds = vec![holds.swap_remove(index)];
        }
        holds.sort_by_key(|it| it.1.replica.known_databases.is_empty());
        let (effects, surveyed): (Vec<_>, Vec<_>) = holds.into_iter().unzip();
        let (effect, slot) = (effects.first()?, surveyed.first()?.replica.slot);
        let entries = OwnFilesVerdict::of(&surveyed).entries;
        let finding = match entries.iter().find(|it| it.kind == DataKind::Database) {
            // No later deploy can give a volume to a process that the app no longer has.
            Some(it) if workload.deleting => format!(
                "Database {}: copy it out first from the scratch directory on its node",
                it.name
            ),
            Some(it) => format!("Database {}: {}", it.name, it.detail),
            None => match entries.first() {
                Some(it) => format!("It may have a database: {}", it.detail),
                None => "Its node has not reported whether it has a database".to_owned(),
            },
        };
        Some(format!("replica {slot} {effect}. {finding}"))
    }
}

/// The effect of holding a replica, if it has one now.
fn describe_hold(
    workload: &WorkloadRecord,
    instance: &InstanceRecord,
    node: &NodeRecord,
) -> Option<String> {
    let (name, is_known) = (&node.name, instance.has_known_database());
    if instance.is_set_aside {
        // Every app that fails over is in this state, and nothing can be done until its node returns.
        let is_unanswered = instance.state.is_final() && node.state != NodeState::Offline;
        let left = format!(
            "left files that the app no longer uses in instance {} on node {name}",
            instance.id
        );
        let verb = if workload.deleting { "rm" } else { "restart" };
        match is_known {
            true => Some(format!(
                "{left}; to discard them, run `prismctl workload {verb} {} --accept-data-loss`",
                workload.name
            )),
            false => is_unanswered.then_some(left),
        }
    } else if instance.disconnected && is_known {
        Some(format!(
            "is not replaced while node {name}, which has its files, is offline; if that node is gone for good, run `prismctl node rm {name} --accept-data-loss`"
        ))
    } else if instance.state == InstanceState::Pending {
        Some(format!(
            "can start only on node {name}, which has its files"
        ))
    } else {
        let is_scaled = workload.policy.scale.is_some() && !workload.stopped;
        (is_scaled && is_known)
            .then(|| "is not removed by autoscaling, which would delete its files".to_owned())
    }
}
