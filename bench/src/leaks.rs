//! Counts the processes, namespaces, mounts, files and cgroups that a node leaves behind.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::node::{Bed, entries, plenty};
use crate::procs;

/// Time limit for the cleanup of deleted instances.
const QUIET_WAIT: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(20);

/// The resources of an idle node, for comparison after a burst.
pub struct LeakCheck {
    data: PathBuf,
    groups: BTreeSet<PathBuf>,
    before: Held,
}

impl LeakCheck {
    /// Starts a node with ample capacity. `warm_up` must create and delete an instance, so that the node's caches are part
    /// of the baseline.
    pub async fn start(warm_up: impl AsyncFnOnce(&Bed) -> Result<()>) -> Result<(Bed, Self)> {
        let others = procs::instances();
        let bed = Bed::start(Some(plenty())).await?;
        let data = bed.data_dir();
        let groups = procs::instances().difference(&others).cloned().collect();
        if let Err(error) = warm_up(&bed).await {
            bed.stop().await;
            return Err(error);
        }
        let before = settled(&data).await;
        Ok((
            bed,
            Self {
                data,
                groups,
                before,
            },
        ))
    }

    /// Waits for the node's cleanup, and counts what remains above the baseline.
    pub async fn after_cleanup(&self) -> u64 {
        let after = quiet(&self.data, &self.before).await;
        let left = after.beyond(&self.before);
        if left > 0 {
            eprintln!("before the burst: {:?}; after it: {after:?}", self.before);
        }
        left
    }

    /// Stops the node, and counts what remains of it.
    pub async fn after_stop(self, bed: Bed) -> u64 {
        let _directory = bed.stop().await;
        left_of(&self.data, &self.groups)
    }
}

/// A snapshot of the kernel objects and files that a node uses.
#[derive(Debug)]
struct Held {
    processes: u64,
    namespaces: u64,
    mounts: u64,
    files: u64,
}

impl Held {
    fn by(data: &Path) -> Self {
        let pids = procs::of_node(data);
        let files = ["scratch", "sandboxes", "logs"].map(|d| entries(&data.join("worker").join(d)));
        Self {
            processes: pids.len() as u64,
            namespaces: procs::namespaces(&pids).len() as u64,
            mounts: procs::mounts(data, &pids),
            files: files.iter().sum(),
        }
    }

    fn beyond(&self, other: &Self) -> u64 {
        self.processes.saturating_sub(other.processes)
            + self.namespaces.saturating_sub(other.namespaces)
            + self.mounts.saturating_sub(other.mounts)
            + self.files.saturating_sub(other.files)
    }
}

/// The resources in use, once they have been stable for a second.
async fn settled(data: &Path) -> Held {
    let mut held = Held::by(data);
    let start = Instant::now();
    let mut same = 0;
    while same < 5 && start.elapsed() < QUIET_WAIT {
        tokio::time::sleep(10 * LOOK).await;
        let now = Held::by(data);
        let changed = now.beyond(&held) + held.beyond(&now) > 0;
        same = if changed { 0 } else { same + 1 };
        held = now;
    }
    held
}

/// Waits until no more is held than before.
async fn quiet(data: &Path, before: &Held) -> Held {
    let start = Instant::now();
    // A full look at ten thousand processes takes the node's time away; few are left when it is worth one.
    while procs::of_node(data).len() as u64 > before.processes && start.elapsed() < QUIET_WAIT {
        tokio::time::sleep(5 * LOOK).await;
    }
    loop {
        let held = Held::by(data);
        if held.beyond(before) == 0 || start.elapsed() > QUIET_WAIT {
            return held;
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Counts the processes, mounts and cgroups that remain after the node stops.
fn left_of(data: &Path, groups: &BTreeSet<PathBuf>) -> u64 {
    let pids = procs::of_node(data);
    let groups = groups.iter().filter(|g| g.exists()).count() as u64;
    pids.len() as u64 + procs::mounts(data, &pids) + groups
}
