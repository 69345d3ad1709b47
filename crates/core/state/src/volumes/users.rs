//! Derives the users of volumes from the specs that mount them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use prism_agents::{AgentName, Digest};
use prism_spec::Attachments;

use super::image_volume_keys;
use crate::{State, WorkloadRecord};

/// The agents of one program that are named as users of its volumes. A type can have millions.
const LISTED_AGENTS_MAX: usize = 1_000;

/// Work that mounts a volume, or will when it next runs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VolumeUser {
    /// `workload`, `job`, `sandbox`, `schedule` or `agent`.
    pub kind: &'static str,
    /// The name, or the ID of a sandbox that has none.
    pub name: String,
}

impl fmt::Display for VolumeUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}

fn mounted(attached: &Attachments) -> Vec<String> {
    attached
        .volumes
        .iter()
        .filter_map(|it| it.managed.clone())
        .collect()
}

impl State {
    /// The users of each volume, by key. Reads all work, so call it once for a request.
    pub fn volume_users(&self) -> BTreeMap<String, BTreeSet<VolumeUser>> {
        let mut users: BTreeMap<String, BTreeSet<VolumeUser>> = BTreeMap::new();
        let mut add = |kind: &'static str, name: &dyn fmt::Display, keys: Vec<String>| {
            for key in keys {
                let name = name.to_string();
                users
                    .entry(key)
                    .or_default()
                    .insert(VolumeUser { kind, name });
            }
        };
        for workload in self.workloads() {
            add(
                "workload",
                &workload.name,
                self.workload_volume_keys(workload),
            );
        }
        for job in self.active_jobs() {
            add("job", &job.spec().name, mounted(&job.spec().attached));
        }
        for sandbox in self
            .sandboxes()
            .filter(|it| !it.state.is_final() || it.is_kept())
        {
            let keys = mounted(&sandbox.spec.attached);
            match &sandbox.spec.name {
                Some(name) => add("sandbox", name, keys),
                None => add("sandbox", &sandbox.id, keys),
            }
        }
        for (kind, name, spec) in self.deferred_specs() {
            add(kind, name, mounted(&spec.attached));
        }
        for (digest, stored) in &self.agent_programs {
            let keys = mounted(&stored.program.instance.attached);
            if !keys.is_empty() {
                for name in self.agents_with_program(digest) {
                    add("agent", &name, keys.clone());
                }
            }
        }
        for of in self.agents.types() {
            if let Some(program) = self.version_program(of, of.serving().number) {
                let name = format!("{}/*", of.name);
                add("agent", &name, mounted(&program.instance.attached));
            }
        }
        users
    }

    /// The names of the oldest agents with this program that can still run.
    fn agents_with_program(&self, digest: &Digest) -> impl Iterator<Item = AgentName> {
        let resident = (self.agents.resident())
            .filter(|it| it.program == *digest && (!it.is_finished() || it.can_continue()));
        let mut agents = Vec::from_iter(resident.map(|it| (it.id, it.name.clone())));
        for (class, _) in self.agents.cold_classes_of(digest) {
            if !class.state.is_finished() || class.can_continue {
                agents.extend(self.agents.cold_members(&class).take(LISTED_AGENTS_MAX));
            }
        }
        agents.sort_unstable_by_key(|(id, _)| *id);
        agents
            .into_iter()
            .take(LISTED_AGENTS_MAX)
            .map(|(_, name)| name)
    }

    fn workload_volume_keys(&self, workload: &WorkloadRecord) -> Vec<String> {
        let Some(spec) = self.workload_spec(workload.id) else {
            return Vec::new();
        };
        let mut keys = mounted(&spec.attached);
        if !spec.image_volumes().is_empty() {
            for slot in self.slot_numbers(workload.policy.per_node, workload.replicas) {
                keys.extend(image_volume_keys(&workload.name, spec, slot));
            }
        }
        keys
    }

    pub(crate) fn slot_numbers(&self, per_node: bool, replicas: u32) -> Vec<u32> {
        match per_node {
            true => self.nodes().map(|node| node.record().no.0).collect(),
            false => (0..replicas).collect(),
        }
    }
}
