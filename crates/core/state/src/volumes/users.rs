//! Derives the users of volumes from the specs that mount them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use prism_spec::Attachments;

use super::image_volume_keys;
use crate::{State, WorkloadRecord};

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
        for job in self.jobs().filter(|job| !job.record().state.is_final()) {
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
        for spec in self.scheduled_specs() {
            add("schedule", &spec.name, mounted(&spec.attached));
        }
        for agent in self.agents.agents() {
            if (!agent.is_finished() || agent.can_continue())
                && let Some(stored) = self.agent_programs.get(&agent.program)
            {
                add(
                    "agent",
                    &agent.name,
                    mounted(&stored.program.instance.attached),
                );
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
