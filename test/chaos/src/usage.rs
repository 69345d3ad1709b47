//! Samples each node's memory, descriptors and disk use, and checks that they level off.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Instant;

use serde_json::{Value, json};

use crate::member::Member;
use crate::trend::GrowthTrend;
use crate::usage_tables;

/// The log is compacted at a quarter of a server's 160 MiB disk. This leaves room for spare segments and snapshots.
const STORE_KIB_MAX: u64 = 80 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    /// Resident anonymous memory.
    Memory,
    Descriptors,
    /// The supervisor outlives its daemon, so restarts do not hide its leaks.
    SupervisorMemory,
    SupervisorDescriptors,
    /// The data directory without the store, and without volumes, where the database grows by design.
    Disk,
    /// The Raft store. One cycle of its log can outlast a third of the run, so it has a limit instead of a trend.
    Store,
}

impl Resource {
    pub const ALL: [Self; 6] = [
        Self::Memory,
        Self::Descriptors,
        Self::SupervisorMemory,
        Self::SupervisorDescriptors,
        Self::Disk,
        Self::Store,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory_kib",
            Self::Descriptors => "descriptors",
            Self::SupervisorMemory => "supervisor_kib",
            Self::SupervisorDescriptors => "supervisor_fds",
            Self::Disk => "disk_kib",
            Self::Store => "store_kib",
        }
    }

    fn measure(self, member: &Member, directories: &BTreeMap<String, u64>) -> Option<u64> {
        let supervisor = || prism_e2e::supervisor(&member.data()).map(|process| process.pid);
        match self {
            Self::Memory => memory_kib(member.program.pid()?),
            Self::Descriptors => descriptors(member.program.pid()?),
            // An idle node may have no supervisor.
            Self::SupervisorMemory => supervisor().map_or(Some(0), memory_kib),
            Self::SupervisorDescriptors => supervisor().map_or(Some(0), descriptors),
            Self::Disk => Some(
                directories
                    .iter()
                    .filter(|(name, _)| !matches!(name.as_str(), "store" | "worker/volumes"))
                    .map(|(_, kib)| kib)
                    .sum(),
            ),
            Self::Store => Some(directories.get("store").copied().unwrap_or(0)),
        }
    }

    /// Returns `None` if there are too few samples.
    fn levels_off(self, samples: &[u64]) -> Option<bool> {
        let trend = GrowthTrend::of(samples)?;
        // The noise allows for leadership or agents moving to the node.
        Some(match self {
            Self::Memory | Self::SupervisorMemory | Self::Disk => trend.levels_off(8 * 1024),
            Self::Descriptors | Self::SupervisorDescriptors => trend.levels_off(24),
            Self::Store => samples.iter().all(|kib| *kib <= STORE_KIB_MAX),
        })
    }
}

fn memory_kib(pid: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"))?;
    line.split_whitespace().next()?.parse().ok()
}

fn descriptors(pid: u32) -> Option<u64> {
    Some(fs::read_dir(format!("/proc/{pid}/fd")).ok()?.count() as u64)
}

/// Sums the blocks of the files at or under `path`, ignoring those that vanish meanwhile.
fn allocated_bytes(path: &Path) -> u64 {
    match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_dir() => {
            let entries = fs::read_dir(path).into_iter().flatten().flatten();
            entries.map(|entry| allocated_bytes(&entry.path())).sum()
        }
        Ok(metadata) => metadata.blocks() * 512,
        Err(_) => 0,
    }
}

/// The KiB in each entry of a data directory. `worker` holds unrelated things, so its entries are listed instead.
fn directory_sizes(data: &Path) -> BTreeMap<String, u64> {
    let mut sizes = BTreeMap::new();
    for prefix in ["", "worker/"] {
        for entry in fs::read_dir(data.join(prefix))
            .into_iter()
            .flatten()
            .flatten()
        {
            let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
            if name != "worker" {
                sizes.insert(name, allocated_bytes(&entry.path()) / 1024);
            }
        }
    }
    sizes
}

/// One node's resource use at one time.
#[derive(Debug)]
pub struct NodeSample {
    /// Since the history started.
    pub seconds: u64,
    /// The daemon's process ID, which shows restarts.
    pub pid: Option<u32>,
    pub is_leader: bool,
    pub values: BTreeMap<Resource, u64>,
    /// KiB by entry of the data directory.
    pub directories: BTreeMap<String, u64>,
}

/// Returns one resource's values in these samples.
pub fn series(samples: &[NodeSample], resource: Resource) -> Vec<u64> {
    samples
        .iter()
        .filter_map(|sample| sample.values.get(&resource).copied())
        .collect()
}

/// The samples of each node, oldest first.
#[derive(Debug)]
pub struct ResourceHistory {
    started: Instant,
    nodes: BTreeMap<String, Vec<NodeSample>>,
}

impl ResourceHistory {
    pub fn start() -> Self {
        Self {
            started: Instant::now(),
            nodes: BTreeMap::new(),
        }
    }

    /// Call this between faults, when every daemon runs and no disk is full. `leader` is an index into `members`.
    pub fn sample(&mut self, members: &[Member], leader: Option<usize>) {
        let seconds = self.started.elapsed().as_secs();
        for (index, member) in members.iter().enumerate() {
            let directories = directory_sizes(&member.data());
            let values = Resource::ALL
                .into_iter()
                .filter_map(|resource| Some((resource, resource.measure(member, &directories)?)))
                .collect();
            let samples = self.nodes.entry(member.name.clone()).or_default();
            samples.push(NodeSample {
                seconds,
                pid: member.program.pid(),
                is_leader: leader == Some(index),
                values,
                directories,
            });
        }
    }

    /// Describes each series that does not level off.
    pub fn failures(&self) -> Vec<String> {
        let mut failures = Vec::new();
        for (node, samples) in &self.nodes {
            for resource in Resource::ALL {
                let (name, values) = (resource.name(), series(samples, resource));
                let problem = match resource.levels_off(&values) {
                    Some(true) => continue,
                    Some(false) => "does not level off",
                    None => "has too few samples",
                };
                failures.push(format!("{name} of {node} {problem}: {values:?}"));
            }
        }
        failures
    }

    /// Formats each node's resource use over time, and its disk use by directory.
    pub fn tables(&self) -> String {
        let mut lines = Vec::new();
        for (node, samples) in &self.nodes {
            lines.extend(usage_tables::timeline(node, samples));
            lines.extend(usage_tables::directories(node, samples));
        }
        lines.join("\n")
    }

    pub fn report(&self) -> Value {
        let mut report = json!({});
        for (node, samples) in &self.nodes {
            for resource in Resource::ALL {
                let values = series(samples, resource);
                let trend = GrowthTrend::of(&values);
                report[node.as_str()][resource.name()] = json!({
                    "samples": values.len(),
                    "first": values.first(),
                    "max": values.iter().max(),
                    "middle_third_p90": trend.map(|trend| trend.middle_high),
                    "last_third_median": trend.map(|trend| trend.last_median),
                    "levels_off": resource.levels_off(&values),
                });
            }
        }
        report
    }
}
