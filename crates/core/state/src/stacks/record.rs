//! Stack records, requests and queries.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_spec::{SettingEdit, StackEngine, StackSource, StackSpec, WorkloadSpec};
use prism_types::{Id, Name, PublishedPort, TimeMs, WorkloadId};
use serde::{Deserialize, Serialize};

use crate::{StackVolumes, State, WorkloadRecord};

/// `stacks/NAMESPACE/NAME`: workloads that are applied and deleted together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackRecord {
    /// Unique within the namespace.
    pub name: Name,
    /// The namespace that owns the stack.
    pub namespace: Name,
    /// The engine that runs its services.
    pub engine: StackEngine,
    /// The workload of each service.
    pub services: BTreeMap<String, WorkloadId>,
    /// The origin of its files.
    pub source: StackSource,
    /// The `revision_id` of the last applied spec.
    pub revision_id: Option<String>,
    /// The secrets that are removed with the stack.
    pub secrets: Vec<String>,
    /// The volumes that can be removed with the stack.
    #[serde(default)]
    pub volumes: StackVolumes,
    /// The project, and the storage of its relative binds.
    #[serde(default, skip_serializing_if = "prism_types::is_default")]
    pub files: prism_spec::StackFiles,
    /// The edits that each deploy repeats on the Compose file, by service. Needs data format 5.
    #[serde(default, skip_serializing_if = "prism_types::is_default")]
    pub edits: BTreeMap<String, Vec<SettingEdit>>,
    /// Whether the stack is gone, and the record only locates its data for the next apply.
    #[serde(default, skip_serializing_if = "prism_types::is_default")]
    pub removed: bool,
    /// Raised by each apply that changes something, from 1.
    pub version: u64,
    /// The name of the token or certificate that applied this version.
    pub author: Option<String>,
    /// Set from the delete request until all workloads are removed.
    pub deleting: bool,
    /// Why a redeploy has failed since the last apply.
    pub last_error: Option<String>,
    /// Creation time.
    pub created: TimeMs,
    /// When a request last changed the stack.
    pub updated: TimeMs,
}

/// The argument of [`crate::StackCommand::Apply`].
#[derive(Clone, Debug)]
pub struct StackRequest {
    /// The desired stack, with resolved images, volumes and secrets.
    pub spec: Arc<StackSpec>,
    /// A fresh id, from which the ids of new workloads are derived.
    pub seed: Id,
    /// Refuses the request unless the stack has this version. Version 0 means that it does not exist.
    pub expected_version: Option<u64>,
    /// Refuses the request if one of these workloads has changed since its data was checked.
    pub checked_services: Vec<(WorkloadId, crate::ExpectedVersion)>,
    /// The workloads whose data this apply replaces with empty storage.
    pub emptied: Vec<Name>,
    /// The Compose keys that refusals name, by service and workload field.
    pub compose_keys: BTreeMap<String, BTreeMap<&'static str, Vec<String>>>,
    /// The new [`StackRecord::edits`]. The services of `spec` already include them.
    pub edits: BTreeMap<String, Vec<SettingEdit>>,
}

/// The argument of [`crate::StackCommand::EditService`].
#[derive(Clone, Debug)]
pub struct ServiceEditRequest {
    /// The service's workload.
    pub id: WorkloadId,
    /// The version of it that was edited.
    pub expected: crate::ExpectedVersion,
    /// The edited spec, with resolved image, volumes and secrets.
    pub spec: WorkloadSpec,
    /// The service's new entry in [`StackRecord::edits`].
    pub edits: Vec<SettingEdit>,
}

/// The effect of an apply on one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceChange {
    /// The service's name in the stack.
    pub service: String,
    /// The name of its workload.
    pub workload: Name,
    /// The kind of change.
    pub action: ServiceAction,
    /// The replicas that are replaced or scaled away, and lose their files outside volumes.
    pub discarded: Vec<prism_types::InstanceId>,
    /// Its published ports afterwards.
    pub publish: Vec<PublishedPort>,
}

/// The kind of a [`ServiceChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceAction {
    /// The service is new.
    Create,
    /// Its spec, policy or replica count changes.
    Update,
    /// It starts again, because it was not running or a dependency is updated.
    Restart,
    /// It is left as it is.
    Unchanged,
    /// It has left the file. Its volumes are kept.
    Remove,
}

impl State {
    /// A stack by namespace and name.
    pub fn stack(&self, namespace: &Name, name: &Name) -> Option<&StackRecord> {
        self.stacks.get(&(namespace.clone(), name.clone()))
    }

    /// A deleted stack that left data in volumes or in its project's directory.
    pub fn removed_stack(&self, namespace: &Name, name: &Name) -> Option<&StackRecord> {
        self.removed_stacks.get(&(namespace.clone(), name.clone()))
    }

    /// Every stack, by namespace and name.
    pub fn stacks(&self) -> impl DoubleEndedIterator<Item = &StackRecord> {
        self.stacks.values()
    }

    /// The stack that has a workload as one of its services.
    pub fn stack_of(&self, workload: &WorkloadRecord) -> Option<&StackRecord> {
        self.origin_stack(workload)
            .filter(|stack| stack.services.values().any(|id| *id == workload.id))
    }

    /// The stack that a workload's spec names, even if the service has left the file.
    pub fn origin_stack(&self, workload: &WorkloadRecord) -> Option<&StackRecord> {
        let member = self.workload_spec(workload.id)?.service.stack.as_ref()?;
        self.stack(&workload.namespace, &member.stack)
    }

    #[inline(never)]
    pub(crate) fn put_stack(&mut self, record: &StackRecord) {
        self.take_stack(&record.namespace, &record.name);
        let stacks = match record.removed {
            true => &mut self.removed_stacks,
            false => &mut self.stacks,
        };
        stacks.insert(
            (record.namespace.clone(), record.name.clone()),
            record.clone(),
        );
    }

    #[inline(never)]
    pub(crate) fn take_stack(&mut self, namespace: &Name, name: &Name) {
        let key = (namespace.clone(), name.clone());
        self.stacks.remove(&key);
        self.removed_stacks.remove(&key);
    }
}
