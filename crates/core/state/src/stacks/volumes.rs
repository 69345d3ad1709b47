//! Tracks the volumes that `stack down --volumes` removes. Revisions cannot tell: they go with
//! their service, and do not change when a volume becomes external.

use std::collections::{BTreeMap, BTreeSet};

use prism_spec::{InstanceSpec, NamedVolume, StackSpec, is_image_volume_of};
use prism_types::{Name, WorkloadId};
use serde::{Deserialize, Serialize};

use crate::impact::KeptMount;
use crate::{StackRecord, State};

/// The volumes of a stack, including those that have left its file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackVolumes {
    /// The keys of its managed volumes.
    keys: BTreeSet<String>,
    /// Its present and former workloads, whose names identify their image volumes.
    workloads: BTreeSet<Name>,
    /// The writable mounts of the services that an `up` removed, or a `down` that kept the volumes.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) kept: BTreeSet<KeptMount>,
}

impl StackVolumes {
    /// Adds the volumes of `spec`, and forgets those that are gone or have become external.
    /// `services` are the stack's workloads after the apply.
    pub(crate) fn after_apply(
        state: &State,
        old: Option<&StackRecord>,
        spec: &StackSpec,
        services: &BTreeMap<String, WorkloadId>,
    ) -> Self {
        let removed = old
            .iter()
            .flat_map(|old| old.services.values())
            .filter(|id| services.values().all(|kept| kept != *id))
            .filter_map(|id| state.workload(*id))
            .filter(|it| !it.policy.one_off);
        let mut new = old.map(|old| old.volumes.clone()).unwrap_or_default();
        new.kept = KeptMount::after_apply(state, spec, &Vec::from_iter(removed));
        let namespace = &spec.namespace;
        let existing: BTreeSet<&str> = state
            .volumes_in(namespace)
            .map(|volume| volume.key.as_str())
            .collect();
        new.keys.retain(|key| existing.contains(key.as_str()));
        new.workloads
            .retain(|name| match state.workload_named(namespace, name) {
                Some(workload) => state
                    .origin_stack(workload)
                    .is_some_and(|stack| stack.name == spec.name),
                None => existing
                    .iter()
                    .any(|key| is_image_volume(namespace, name, key)),
            });
        let workloads = || spec.services.iter().map(|service| &service.workload);
        new.workloads.extend(workloads().map(|w| w.name.clone()));
        let mounts = || workloads().flat_map(|w| &w.instance.attached.volumes);
        let key = |volume: &NamedVolume| NamedVolume::key(namespace, &volume.name, None);
        new.keys.extend(mounts().map(key));
        for external in mounts().filter(|volume| volume.size.is_none()) {
            new.keys.remove(&key(external));
            new.workloads
                .retain(|name| !is_image_volume_of(name, external.name.as_str()));
        }
        new
    }

    /// Adds the volumes that one service creates.
    pub(crate) fn add_owned(&mut self, spec: &InstanceSpec) {
        let owned = spec.attached.volumes.iter().filter(|it| it.size.is_some());
        self.keys
            .extend(owned.map(|it| NamedVolume::key(&spec.namespace, &it.name, None)));
    }
}

impl State {
    /// Whether any of the stack's volumes exists.
    pub fn stack_has_volumes(&self, stack: &StackRecord) -> bool {
        self.volumes_in(&stack.namespace)
            .any(|volume| self.stack_releases_volume(stack, &volume.key))
    }

    /// Whether the stack owns a volume, or mounts it as an external one.
    pub(crate) fn stack_uses_volume(&self, stack: &StackRecord, key: &str) -> bool {
        let specs = stack
            .services
            .values()
            .filter_map(|id| self.workload_spec(*id));
        let mut mounts = specs.flat_map(|spec| &spec.attached.volumes);
        stack.volumes.keys.contains(key)
            || mounts.any(|it| it.managed.as_deref() == Some(key))
            || stack
                .volumes
                .workloads
                .iter()
                .any(|name| is_image_volume(&stack.namespace, name, key))
    }

    /// Whether a volume goes with the stack. Image volumes count only once their own workload is gone.
    pub fn stack_releases_volume(&self, stack: &StackRecord, key: &str) -> bool {
        stack.volumes.keys.contains(key)
            || stack.volumes.workloads.iter().any(|name| {
                is_image_volume(&stack.namespace, name, key)
                    && self.workload_named(&stack.namespace, name).is_none()
            })
    }
}

pub(crate) fn is_image_volume(namespace: &Name, workload: &Name, key: &str) -> bool {
    key.split_once('.').is_some_and(|(owner, name)| {
        owner == namespace.as_str() && is_image_volume_of(workload, name)
    })
}
