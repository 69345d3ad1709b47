//! Samples each daemon's memory, descriptors and disk use, and checks that they level off.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::member::Member;
use crate::trend::Trend;

/// The log is compacted at a quarter of a server's 96 MiB disk. This leaves room for spare segments and snapshots.
const STORE_KIB_MAX: u64 = 64 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Resource {
    /// Resident anonymous memory.
    Memory,
    Descriptors,
    /// The data directory without the store, and without volumes, where the database grows by design.
    Disk,
    /// The Raft store. One cycle of its log can outlast a third of the run, so it has a limit instead of a trend.
    Store,
}

impl Resource {
    const fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory_kib",
            Self::Descriptors => "descriptors",
            Self::Disk => "disk_kib",
            Self::Store => "store_kib",
        }
    }

    fn measure(self, member: &Member) -> Option<u64> {
        let process = PathBuf::from(format!("/proc/{}", member.program.pid()?));
        let data = member.data();
        match self {
            Self::Memory => {
                let status = fs::read_to_string(process.join("status")).ok()?;
                let line = status
                    .lines()
                    .find_map(|line| line.strip_prefix("RssAnon:"))?;
                line.split_whitespace().next()?.parse().ok()
            }
            Self::Descriptors => Some(fs::read_dir(process.join("fd")).ok()?.count() as u64),
            Self::Disk => {
                let skipped = [data.join("store"), data.join("worker/volumes")];
                Some(allocated_bytes(&data, &skipped) / 1024)
            }
            Self::Store => Some(allocated_bytes(&data.join("store"), &[]) / 1024),
        }
    }

    /// Returns `None` if there are too few samples.
    fn levels_off(self, samples: &[u64]) -> Option<bool> {
        let trend = Trend::of(samples)?;
        // The noise allows for leadership or agents moving to the node.
        Some(match self {
            Self::Memory | Self::Disk => trend.levels_off(8 * 1024),
            Self::Descriptors => trend.levels_off(24),
            Self::Store => samples.iter().all(|kib| *kib <= STORE_KIB_MAX),
        })
    }
}

/// Sums the blocks of the files under `directory`, ignoring those that vanish meanwhile.
fn allocated_bytes(directory: &Path, skipped: &[PathBuf]) -> u64 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .filter(|entry| !skipped.contains(&entry.path()))
        .map(|entry| match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => allocated_bytes(&entry.path(), skipped),
            Ok(metadata) => metadata.blocks() * 512,
            Err(_) => 0,
        })
        .sum()
}

/// The samples of each member and resource, oldest first.
#[derive(Debug, Default)]
pub struct Usage {
    series: BTreeMap<(String, Resource), Vec<u64>>,
}

impl Usage {
    /// Call this between faults, when every daemon runs and no disk is full.
    pub fn sample(&mut self, members: &[Member]) {
        for member in members {
            for resource in [
                Resource::Memory,
                Resource::Descriptors,
                Resource::Disk,
                Resource::Store,
            ] {
                let series = self.series.entry((member.name.clone(), resource));
                series.or_default().extend(resource.measure(member));
            }
        }
    }

    pub fn check(&self) -> Result<()> {
        for ((member, resource), samples) in &self.series {
            let name = resource.name();
            let levels_off = resource.levels_off(samples).with_context(|| {
                format!("{name} of {member} has only {} samples", samples.len())
            })?;
            ensure!(
                levels_off,
                "{name} of {member} does not level off: {samples:?}"
            );
        }
        Ok(())
    }

    pub fn report(&self) -> Value {
        let mut report = json!({});
        for ((member, resource), samples) in &self.series {
            let trend = Trend::of(samples);
            report[member.as_str()][resource.name()] = json!({
                "samples": samples.len(),
                "first": samples.first(),
                "max": samples.iter().max(),
                "middle_third_p90": trend.map(|trend| trend.middle_high),
                "last_third_median": trend.map(|trend| trend.last_median),
                "levels_off": resource.levels_off(samples),
            });
        }
        report
    }
}
