//! Workload records and queries on them.

use core::net::Ipv4Addr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_spec::{Attachments, InstanceSpec, WorkloadPolicy, WorkloadSpec};
use prism_types::{Name, NodeId, PublishedPort, Reason, Rejection, TimeMs, WorkloadId, is_default};
use serde::{Deserialize, Serialize};

use crate::state::remove_from;
use crate::{DataFormat, InstanceRecord, Rollout, State};

/// A workload and one of its revision numbers.
pub(crate) type RevisionKey = (WorkloadId, u64);

/// `workloads/ID`: a number of identical instances that the cluster keeps running.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkloadRecord {
    /// The workload.
    pub id: WorkloadId,
    /// Unique within the namespace.
    pub name: Name,
    /// The namespace that owns the workload.
    pub namespace: Name,
    /// The target revision, from 1. A rollback sets it to an earlier number.
    pub revision: u64,
    /// The desired number of instances. Unused with `per_node`.
    pub replicas: u32,
    /// The counter from which the next instance id is derived.
    pub next_instance: u64,
    /// Set from the delete request until all instances have finished.
    pub deleting: bool,
    /// Creation time.
    pub created: TimeMs,
    /// When a request last changed the workload.
    pub updated: TimeMs,
    /// Rules for placement, updates and scaling. They belong to no revision.
    pub policy: WorkloadPolicy,
    /// Whether a user stopped the workload.
    pub stopped: bool,
    /// Raised by each user change and each rollback.
    pub version: u64,
    /// The highest revision number so far.
    pub last_revision: u64,
    /// The `revision_id` of the last applied spec.
    pub revision_id: Option<String>,
    /// The revision whose rollout completed last. Until one has, the latest that was superseded
    /// or stopped with all replicas ready and has not failed.
    pub stable_revision: Option<u64>,
    /// When `replicas` last changed.
    pub scaled: TimeMs,
    /// The node that holds each slot's data. Unused with `per_node`.
    pub data_nodes: BTreeMap<u32, NodeId>,
    /// The slots that wait for lost data other than managed volumes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub lost_slots: BTreeMap<u32, crate::LostSlot>,
    /// Whether the delete request includes the workload's volumes.
    pub remove_volumes: bool,
    /// Whether it is being deleted only because its app no longer has this process. Its replicas'
    /// databases then stay protected.
    #[serde(default, skip_serializing_if = "prism_types::is_default")]
    pub is_dropped: bool,
    /// Set when an app's main workload is deleted, which ends the record that had these keys.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub server_volumes: BTreeSet<String>,
    /// Why the leader has not been able to remove those volumes since the last delete request.
    #[serde(default)]
    pub removal_error: Option<String>,
    /// Progress towards the target revision.
    pub rollout: Rollout,
    /// The fixed address on the service network. A new leader assigns a missing one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub address: Option<Ipv4Addr>,
    /// The entries of `policy.publish`, with an allocated port in place of each port 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub published: Vec<PublishedPort>,
    /// The node to which the target revision is pinned by `node.id`. Only it publishes the ports.
    #[serde(default, skip_serializing_if = "is_default")]
    pub only_node: Option<NodeId>,
    /// The slots that have started. Tracked only while the cluster has allowances.
    #[serde(default, skip_serializing_if = "is_default")]
    pub admitted_slots: BTreeSet<u32>,
    /// The number of disk snapshots of each slot that has any.
    #[serde(default, skip_serializing_if = "is_default")]
    pub disk_snapshots: BTreeMap<u32, u32>,
}

impl WorkloadRecord {
    /// Whether `spec` repeats the last applied `revision_id`, so that applying it is skipped.
    pub fn has_applied(&self, spec: &WorkloadSpec) -> bool {
        spec.revision_id.is_some() && spec.revision_id == self.revision_id
    }
}

/// The replica count that applying `spec` sets. `current` is `None` for a new workload.
pub fn replicas_after_apply(current: Option<u32>, spec: &WorkloadSpec) -> u32 {
    let wanted = spec
        .replicas
        .or(current)
        .unwrap_or_else(|| spec.initial_replicas());
    match &spec.policy.scale {
        Some(scale) => wanted.max(scale.min).min(scale.max),
        None => wanted,
    }
}

/// Whether a workload scales to zero when idle and starts again on a request.
pub fn wakes_on_request(policy: &WorkloadPolicy, spec: &InstanceSpec) -> bool {
    let is_reachable = spec.service.all_ports
        || !spec.service.ports.is_empty()
        || !policy.publish.is_empty()
        || !policy.routes.is_empty();
    is_reachable && policy.scale.as_ref().is_some_and(|scale| scale.min == 0)
}

impl State {
    /// Checks that the cluster's data format can store workloads.
    ///
    /// # Errors
    /// A retryable `wrong_state` until all servers are upgraded.
    pub fn check_workload_support(&self) -> Result<(), Rejection> {
        self.require_named_format("workloads")
    }

    /// Older servers cannot read a spec with start settings, placement rules or service grants.
    pub(crate) fn check_placement_support(&self, attached: &Attachments) -> Result<(), Rejection> {
        self.check_model_support(attached)?;
        if !attached.inputs.is_empty() {
            self.require_named_format("`inputs`")?;
        }
        if !is_default(&attached.start) {
            self.require_named_format("`image_settings`, `entrypoint`, `user` and `workdir`")?;
        }
        if !attached.services.is_empty() {
            self.require_named_format("`services`")?;
        }
        match is_default(&attached.placement) {
            true => Ok(()),
            false => self.require_named_format("`constraints` and `preempt`"),
        }
    }

    pub(crate) fn require_named_format(&self, features: &str) -> Result<(), Rejection> {
        self.require_format(DataFormat::Named, features)
    }

    pub(crate) fn require_format_4(&self, features: &str) -> Result<(), Rejection> {
        self.require_format(DataFormat::Volumes, features)
    }

    /// Refuses `features`, a plural, until the cluster has switched to the format `oldest`.
    ///
    /// # Errors
    /// `wrong_state`, which may be retried.
    pub fn require_format(&self, oldest: DataFormat, features: &str) -> Result<(), Rejection> {
        if self.data_format() >= oldest {
            return Ok(());
        }
        let message = format!(
            "{features} need a newer data format than this cluster uses; upgrade all servers and try again"
        );
        Err(Rejection::retryable(Reason::WrongState, message))
    }

    /// A revision whose workload is missing. Only deleted instances may outlive their workload.
    pub(crate) fn orphaned_revision(&self) -> Option<RevisionKey> {
        self.revisions.keys().copied().find(|key| {
            self.workload(key.0).is_none()
                && (!self.index.instances.by_revision.contains_key(key)
                    || self.instances_of(key.0).any(|i| !i.is_deleted()))
        })
    }

    /// A workload by id.
    pub fn workload(&self, id: WorkloadId) -> Option<&WorkloadRecord> {
        self.workloads.get(&id)
    }

    /// Every workload, oldest first.
    pub fn workloads(&self) -> impl DoubleEndedIterator<Item = &WorkloadRecord> {
        self.workloads.values()
    }

    /// A workload by namespace and name.
    pub fn workload_named(&self, namespace: &Name, name: &Name) -> Option<&WorkloadRecord> {
        self.workload(*self.index.workloads.by_name.get(name)?.get(namespace)?)
    }

    /// The instance spec of a workload's target revision.
    pub fn workload_spec(&self, id: WorkloadId) -> Option<&Arc<InstanceSpec>> {
        Some(&self.revision(id, self.workload(id)?.revision)?.spec)
    }

    /// The workload that an instance belongs to.
    pub fn workload_of(&self, instance: &InstanceRecord) -> Option<&WorkloadRecord> {
        self.workload(instance.parent.workload()?)
    }

    #[inline(never)]
    pub(crate) fn put_workload(&mut self, record: &WorkloadRecord) {
        self.take_workload(record.id);
        self.index.workloads.addresses.extend(record.address);
        if record.deleting {
            self.index.workloads.being_deleted.insert(record.id);
        } else {
            self.index
                .workloads
                .service_ports
                .insert(record.id.0, &record.published);
        }
        if let Some(key) = record.colocation_key() {
            self.index
                .workloads
                .colocated
                .entry(key)
                .or_default()
                .insert(record.id);
        }
        let named = self.index.workloads.by_name.entry(record.name.clone());
        named
            .or_default()
            .insert(record.namespace.clone(), record.id);
        self.workloads.insert(record.id, record.clone());
    }

    #[inline(never)]
    pub(crate) fn take_workload(&mut self, id: WorkloadId) {
        let Some(old) = self.workloads.remove(&id) else {
            return;
        };
        if let Some(address) = old.address {
            self.index.workloads.addresses.remove(&address);
        }
        self.index.workloads.being_deleted.remove(&id);
        self.index
            .workloads
            .service_ports
            .remove(id.0, &old.published);
        if let Some(key) = old.colocation_key() {
            remove_from(&mut self.index.workloads.colocated, &key, &id);
        }
        if let Some(named) = self.index.workloads.by_name.get_mut(&old.name) {
            named.remove(&old.namespace);
            if named.is_empty() {
                self.index.workloads.by_name.remove(&old.name);
            }
        }
    }
}
