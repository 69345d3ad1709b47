//! Counts the processes, namespaces, mounts, files and cgroups that a node leaves behind.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::node::{BenchNode, ample_capacity, entries};
use crate::procs;

/// Time limit for the cleanup of deleted instances.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The resources of an idle node, for comparison after a burst.
pub struct LeakCheck {
    data: PathBuf,
    cgroups: BTreeSet<PathBuf>,
    baseline: ResourceUsage,
}

impl LeakCheck {
    /// Starts a node with ample capacity. `warm_up` must create and delete an instance, so that the node's caches are part
    /// of the baseline.
    pub async fn start(
        warm_up: impl AsyncFnOnce(&BenchNode) -> Result<()>,
    ) -> Result<(BenchNode, Self)> {
        let others = procs::node_cgroups();
        let node = BenchNode::start(Some(ample_capacity())).await?;
        let data = node.data_dir();
        let cgroups = procs::node_cgroups().difference(&others).cloned().collect();
        if let Err(error) = warm_up(&node).await {
            node.stop().await;
            return Err(error);
        }
        let baseline = stable_usage(&data).await;
        Ok((
            node,
            Self {
                data,
                cgroups,
                baseline,
            },
        ))
    }

    /// Waits for the node's cleanup, and counts what remains above the baseline.
    pub async fn after_cleanup(&self) -> u64 {
        let after = wait_for_baseline(&self.data, &self.baseline).await;
        let leaked = after.excess_over(&self.baseline);
        if leaked > 0 {
            eprintln!("before the burst: {:?}; after it: {after:?}", self.baseline);
        }
        leaked
    }

    /// Stops the node, and counts what remains of it.
    pub async fn after_stop(self, node: BenchNode) -> u64 {
        let _directory = node.stop().await;
        count_leftovers(&self.data, &self.cgroups)
    }
}

/// A snapshot of the kernel objects and files that a node uses.
#[derive(Debug)]
struct ResourceUsage {
    processes: u64,
    namespaces: u64,
    mounts: u64,
    files: u64,
}

impl ResourceUsage {
    fn snapshot(data: &Path) -> Self {
        let pids = procs::of_node(data);
        let files = ["scratch", "sandboxes", "logs"].map(|d| entries(&data.join("worker").join(d)));
        Self {
            processes: pids.len() as u64,
            namespaces: procs::namespaces(&pids).len() as u64,
            mounts: procs::mounts(data, &pids),
            files: files.iter().sum(),
        }
    }

    fn excess_over(&self, other: &Self) -> u64 {
        self.processes.saturating_sub(other.processes)
            + self.namespaces.saturating_sub(other.namespaces)
            + self.mounts.saturating_sub(other.mounts)
            + self.files.saturating_sub(other.files)
    }
}

/// The resources in use, once they have been stable for a second.
async fn stable_usage(data: &Path) -> ResourceUsage {
    let mut usage = ResourceUsage::snapshot(data);
    let start = Instant::now();
    let mut stable_polls = 0;
    while stable_polls < 5 && start.elapsed() < CLEANUP_TIMEOUT {
        tokio::time::sleep(10 * POLL_INTERVAL).await;
        let now = ResourceUsage::snapshot(data);
        let changed = now.excess_over(&usage) + usage.excess_over(&now) > 0;
        stable_polls = if changed { 0 } else { stable_polls + 1 };
        usage = now;
    }
    usage
}

/// Waits until usage returns to the baseline or the timeout expires, and returns the last snapshot.
async fn wait_for_baseline(data: &Path, baseline: &ResourceUsage) -> ResourceUsage {
    let start = Instant::now();
    // A full snapshot of 10,000 processes would take CPU time from the node, so first wait for them to exit.
    while procs::of_node(data).len() as u64 > baseline.processes
        && start.elapsed() < CLEANUP_TIMEOUT
    {
        tokio::time::sleep(5 * POLL_INTERVAL).await;
    }
    loop {
        let usage = ResourceUsage::snapshot(data);
        if usage.excess_over(baseline) == 0 || start.elapsed() > CLEANUP_TIMEOUT {
            return usage;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Counts the processes, mounts and cgroups that remain after the node stops.
fn count_leftovers(data: &Path, cgroups: &BTreeSet<PathBuf>) -> u64 {
    let pids = procs::of_node(data);
    let cgroups = cgroups.iter().filter(|g| g.exists()).count() as u64;
    pids.len() as u64 + procs::mounts(data, &pids) + cgroups
}
