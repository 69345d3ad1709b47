//! Namespaces, quotas and usage. `apply` updates usage incrementally, so a quota check does not depend on the number of
//! tasks.

use std::collections::BTreeMap;

use prism_types::{Bytes, MilliCpu, Name, Resources, TimeMs};
use serde::{Deserialize, Serialize};

/// Limits on a namespace's concurrent usage. `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// CPU granted to tasks and sandboxes.
    pub cpu: Option<MilliCpu>,
    /// Memory granted to tasks and sandboxes.
    pub memory: Option<Bytes>,
    /// Disk space granted to tasks and sandboxes.
    pub disk: Option<Bytes>,
    /// Tasks that may run at once.
    pub instances: Option<u32>,
    /// Active sandboxes.
    pub sandboxes: Option<u32>,
    /// Stored agents, including sub-agents and finished ones. Postcard writes no bytes for it.
    #[serde(
        default,
        with = "prism_types::named::only",
        skip_serializing_if = "Option::is_none"
    )]
    pub agents: Option<u32>,
}

impl std::fmt::Display for Quota {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let parts = [
            self.cpu.map(|max| format!("cpu {max}")),
            self.memory.map(|max| format!("memory {max}")),
            self.disk.map(|max| format!("disk {max}")),
            self.instances.map(|max| format!("instances {max}")),
            self.sandboxes.map(|max| format!("sandboxes {max}")),
            self.agents.map(|max| format!("agents {max}")),
        ];
        let parts: Vec<String> = parts.into_iter().flatten().collect();
        match parts.is_empty() {
            true => f.write_str("no limits"),
            false => f.write_str(&parts.join(", ")),
        }
    }
}

/// A namespace's current usage. A task counts while it has a concurrency slot. A sandbox counts
/// while it is assigned to a node, and its disk counts while its files are retained.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Resources granted to slots and sandboxes.
    pub resources: Resources,
    /// Concurrency slots: the number of tasks that may run at once.
    pub instances: u32,
    /// Active sandboxes.
    pub sandboxes: u32,
    /// Active jobs.
    pub jobs: u32,
}

/// The unused part of a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaHeadroom {
    /// Resources that may still be granted.
    pub resources: Resources,
    /// How many more tasks may run concurrently.
    pub instances: u32,
}

/// A namespace, stored under `namespaces/NAME`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamespaceRecord {
    /// The namespace's name.
    pub name: Name,
    /// Limits on concurrent usage.
    pub quota: Quota,
    /// Creation time; 0 for `default`, which always exists.
    pub created: TimeMs,
    /// Whether all work must have its own kernel.
    #[serde(default, with = "prism_types::named::only")]
    pub require_microvm: bool,
    /// Host names and ports that work here may use without a right.
    #[serde(default, with = "prism_types::named::only")]
    pub grants: crate::NamespaceGrants,
    /// Overrides of the cluster's retention policy.
    #[serde(default)]
    pub retention: crate::Retention,
    /// Events before this sequence number belong to an earlier namespace with the same name.
    #[serde(default)]
    pub events_from: u64,
    /// Snapshot bytes as last reported by the nodes. Tracked only if the quota limits disk space.
    #[serde(default)]
    pub snapshots: u64,
}

/// The namespace used when none is specified.
pub(crate) fn default_name() -> Name {
    "default".parse().expect("it is a name")
}

/// Every namespace by name; `default` is always among them.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Namespaces(pub BTreeMap<Name, NamespaceRecord>);

impl Default for Namespaces {
    fn default() -> Self {
        let record = NamespaceRecord::unconfigured(default_name());
        Self(BTreeMap::from([(record.name.clone(), record)]))
    }
}

impl NamespaceRecord {
    /// The record of an unconfigured `default` namespace. It is never stored.
    pub(crate) fn unconfigured(name: Name) -> Self {
        Self {
            name,
            quota: Quota::default(),
            created: TimeMs(0),
            require_microvm: false,
            grants: crate::NamespaceGrants::default(),
            retention: crate::Retention::default(),
            events_from: 0,
            snapshots: 0,
        }
    }

    /// Whether the namespace existed when `id` was created. If not, `id` belongs to an earlier
    /// namespace with the same name.
    pub fn is_older_than(&self, id: prism_types::Id) -> bool {
        self.created.0 <= id.unix_ms()
    }
}

impl Quota {
    /// Whether nothing is limited.
    pub fn is_unlimited(&self) -> bool {
        *self == Self::default()
    }

    /// The resource limits, with the maximum value for unlimited resources.
    fn resources(&self) -> Resources {
        Resources {
            cpu: self.cpu.unwrap_or(MilliCpu(u32::MAX)),
            memory: self.memory.unwrap_or(Bytes(u64::MAX)),
            disk: self.disk.unwrap_or(Bytes(u64::MAX)),
            gpu: prism_types::MilliGpu(u32::MAX),
        }
    }

    /// The quota that remains after `used`.
    pub fn headroom(&self, used: &Usage) -> QuotaHeadroom {
        let instances = self.instances.unwrap_or(u32::MAX);
        QuotaHeadroom {
            resources: self.resources().minus(&used.resources, 1),
            instances: instances.saturating_sub(used.instances),
        }
    }

    /// Whether usage exceeds the quota, which can happen after the quota is lowered.
    pub fn is_exceeded(&self, used: &Usage) -> bool {
        let instances = self.instances.unwrap_or(u32::MAX);
        !used.resources.fits(&self.resources()) || used.instances > instances
    }

    /// Why `need` can never fit the quota, such as `8 cpu (quota: 4)`; `None` if it can.
    pub fn infeasible_reason(&self, need: &Resources, instances: u32) -> Option<String> {
        if self.instances.is_some_and(|max| instances > max) {
            return Some("1 instance (quota: 0)".to_owned());
        }
        let (n, limit) = (need, self.resources());
        let exceeded = [
            (n.cpu > limit.cpu).then(|| format!("{} cpu (quota: {})", n.cpu, limit.cpu)),
            (n.memory > limit.memory)
                .then(|| format!("{} memory (quota: {})", n.memory, limit.memory)),
            (n.disk > limit.disk).then(|| format!("{} disk (quota: {})", n.disk, limit.disk)),
        ];
        let exceeded: Vec<String> = exceeded.into_iter().flatten().collect();
        (!exceeded.is_empty()).then(|| exceeded.join(" and "))
    }

    /// The limits that currently block `need`, such as `cpu 4 of 4 in use`; `None` if it fits.
    pub fn exhausted_reason(
        &self,
        used: &Usage,
        need: &Resources,
        instances: u32,
    ) -> Option<String> {
        let (n, u) = (need, &used.resources);
        let cpu = self.cpu.filter(|limit| n.cpu > minus(*limit, u.cpu));
        let memory = self
            .memory
            .filter(|limit| n.memory.0 > limit.0.saturating_sub(u.memory.0));
        let disk = self
            .disk
            .filter(|limit| n.disk.0 > limit.0.saturating_sub(u.disk.0));
        let tasks = self
            .instances
            .filter(|limit| instances > limit.saturating_sub(used.instances));
        let exhausted = [
            cpu.map(|limit| format!("cpu {} of {limit} in use", u.cpu)),
            memory.map(|limit| format!("memory {} of {limit} in use", u.memory)),
            disk.map(|limit| format!("disk {} of {limit} in use", u.disk)),
            tasks.map(|limit| format!("instances {} of {limit} in use", used.instances)),
        ];
        let exhausted: Vec<String> = exhausted.into_iter().flatten().collect();
        (!exhausted.is_empty()).then(|| exhausted.join(", "))
    }
}

fn minus(a: MilliCpu, b: MilliCpu) -> MilliCpu {
    MilliCpu(a.0.saturating_sub(b.0))
}

impl QuotaHeadroom {
    /// How many more slots of size `per_slot` fit, up to `max`.
    pub fn slots(&self, per_slot: &Resources, max: u32) -> u32 {
        per_slot.times_in(&self.resources, max.min(self.instances))
    }

    /// Subtracts `n` slots of size `per_slot`.
    pub fn take(&mut self, per_slot: &Resources, n: u32) {
        self.resources = self.resources.minus(per_slot, n);
        self.instances = self.instances.saturating_sub(n);
    }
}
