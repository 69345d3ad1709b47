//! Finds the instances that a rollout must not interrupt: migrations, and services of a stack that
//! are still initialising. A migration is an `update.before` hook or a replica of a one-shot.

use std::collections::BTreeSet;

use prism_types::{DesiredState, Health, InstanceRole, InstanceState};

use crate::{InstanceRecord, State, WorkloadRecord};

impl InstanceRecord {
    /// Whether this is a stack's service whose current run has yet to pass its health check.
    pub fn is_initialising(&self) -> bool {
        self.desired == DesiredState::Running
            && self.state == InstanceState::Running
            && self.spec.service.stack.is_some()
            && (self.slow_start
                || (self.health == Health::Starting && self.spec.health_check().is_some()))
    }
}

impl State {
    /// Whether the instance is a migration that is running, or may have started unreported.
    pub fn is_migrating(&self, instance: &InstanceRecord) -> bool {
        instance.desired == DesiredState::Running
            && matches!(
                instance.state,
                InstanceState::Starting | InstanceState::Running
            )
            && instance.next_restart.is_none()
            && !instance.disconnected
            && (instance.role == InstanceRole::Hook || self.is_one_shot(instance))
    }

    /// Whether stopping the instance could leave its data half written.
    pub fn must_finish(&self, instance: &InstanceRecord) -> bool {
        instance.is_initialising() || self.is_migrating(instance)
    }

    pub(crate) fn is_one_shot(&self, instance: &InstanceRecord) -> bool {
        let key = instance
            .parent
            .revision_key()
            .filter(|_| instance.role == InstanceRole::Replica);
        key.is_some_and(|(id, number)| match self.workload(id) {
            Some(workload) if workload.revision == number => workload.policy.one_shot,
            _ => self
                .revision(id, number)
                .is_some_and(|revision| revision.one_shot),
        })
    }

    /// Explains the wait, if a migration must finish before the workload is updated or removed.
    pub fn migration_wait(&self, workload: &WorkloadRecord) -> Option<String> {
        let migration = match workload.deleting {
            true => self.removed_migration(workload),
            false => self
                .earlier_migration(workload)
                .or_else(|| self.stack_migration(workload)),
        }?;
        let (name, (_, revision)) = (
            &self.workload_of(migration)?.name,
            migration.parent.revision_key()?,
        );
        Some(format!(
            "waiting for the migration in revision {revision} of {name} to finish; to interrupt it, run prismctl workload stop {name}"
        ))
    }

    /// Explains the wait, if the workload must outlast a migration that has left its stack's file.
    pub fn stop_wait(&self, workload: &WorkloadRecord) -> Option<String> {
        let stops_all = workload.stopped
            || workload.deleting
            || (workload.replicas == 0 && !workload.policy.per_node);
        if !stops_all
            || !self
                .instances_of(workload.id)
                .any(|i| i.state == InstanceState::Running)
        {
            return None;
        }
        let (dependents, _) = self.workload_dependents(workload);
        dependents
            .into_iter()
            .filter(|it| it.deleting)
            .find_map(|it| self.migration_wait(it))
    }

    fn migration_of(&self, workload: &WorkloadRecord) -> Option<&InstanceRecord> {
        self.instances_of(workload.id)
            .find(|i| self.is_migrating(i))
    }

    /// The migration of a service that was dropped from its stack's file.
    fn removed_migration(&self, workload: &WorkloadRecord) -> Option<&InstanceRecord> {
        self.origin_stack(workload)
            .filter(|stack| !stack.deleting && !workload.stopped)?;
        self.migration_of(workload)
    }

    fn earlier_migration(&self, workload: &WorkloadRecord) -> Option<&InstanceRecord> {
        let target = Some((workload.id, workload.revision));
        self.instances_of(workload.id).find(|i| {
            (i.role == InstanceRole::Hook || i.parent.revision_key() != target)
                && self.is_migrating(i)
        })
    }

    /// A migration of another service that uses the replicas to be replaced, or that this workload
    /// may have succeeded under a new name.
    fn stack_migration(&self, workload: &WorkloadRecord) -> Option<&InstanceRecord> {
        let stack = self.stack_of(workload)?;
        let target = Some((workload.id, workload.revision));
        let replaces_ready = self
            .instances_of(workload.id)
            .any(|i| i.is_ready() && i.parent.revision_key() != target);
        let migrates = workload.policy.one_shot || !workload.rollout.hook_done;
        if !replaces_ready && !migrates {
            return None;
        }
        let is_sibling = |other: &&WorkloadRecord| {
            other.id != workload.id
                && other.namespace == stack.namespace
                && self
                    .origin_stack(other)
                    .is_some_and(|origin| origin.name == stack.name)
        };
        let services = stack.services.values().filter_map(|id| self.workload(*id));
        services
            .chain(self.workloads_being_deleted())
            .filter(is_sibling)
            .find_map(|other| {
                self.migration_of(other).filter(|migration| {
                    (migrates && other.deleting)
                        || (replaces_ready && self.relies_on(migration, workload))
                })
            })
    }

    /// Whether the instance depends on the workload, directly or through others.
    fn relies_on(&self, instance: &InstanceRecord, workload: &WorkloadRecord) -> bool {
        let mut unvisited = Vec::from_iter(&instance.spec.service.depends_on);
        let mut seen = BTreeSet::new();
        while let Some(dependency) = unvisited.pop() {
            if seen.insert(&dependency.workload)
                && let Some(next) = self.workload_named(&workload.namespace, &dependency.workload)
                && let Some(spec) = self.workload_spec(next.id)
            {
                unvisited.extend(&spec.service.depends_on);
            }
        }
        seen.contains(&workload.name)
    }
}
