//! Measures the disk space of the server's blob store, once archiving and garbage collection have finished.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::Scale;
use crate::stats::ratio;

const TARGET_RATIO: f64 = 3.0;
/// The server archives an agent's last turns and its journal within this time.
const ARCHIVE_DELAY: Duration = Duration::from_secs(35);
/// Covers three collection passes, which are 30 s apart.
const STABLE_FOR: Duration = Duration::from_secs(100);
const SETTLE_TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The size of a directory tree.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskUsage {
    files: u64,
    file_bytes: u64,
    /// Allocated blocks, including those of directories.
    pub disk_bytes: u64,
}

impl DiskUsage {
    /// Skips the files that the server removes meanwhile.
    pub fn of(dir: &Path) -> Self {
        let (mut usage, mut pending) = (Self::default(), vec![dir.to_owned()]);
        while let Some(dir) = pending.pop() {
            for entry in dir.read_dir().into_iter().flatten().flatten() {
                let Ok(meta) = entry.metadata() else {
                    continue;
                };
                usage.disk_bytes += meta.blocks() * 512;
                if meta.is_dir() {
                    pending.push(entry.path());
                } else {
                    usage.files += 1;
                    usage.file_bytes += meta.len();
                }
            }
        }
        usage
    }
}

/// Compares the whole store with `text_bytes`. A quick run does not wait for the store to settle.
pub async fn measure(store: &Path, text_bytes: usize, scale: Scale) -> Result<Value> {
    let began = Instant::now();
    let settled = !scale.quick && settle(store).await;
    let usage = DiskUsage::of(store);
    ensure!(
        scale.quick || usage.file_bytes > 0,
        "the server stored nothing in {}",
        store.display()
    );
    let ratio = ratio(usage.disk_bytes as f64, text_bytes as f64);
    Ok(json!({
        "text_bytes": text_bytes,
        "disk_bytes": usage.disk_bytes,
        "file_bytes": usage.file_bytes,
        "files": usage.files,
        "settled": settled,
        "waited_s": began.elapsed().as_secs(),
        "ratio": ratio,
        "meets_target": settled && ratio.is_some_and(|ratio| ratio < TARGET_RATIO),
    }))
}

/// Returns whether the store stopped changing before the timeout.
async fn settle(store: &Path) -> bool {
    let began = Instant::now();
    tokio::time::sleep(ARCHIVE_DELAY).await;
    let (mut last, mut changed) = (DiskUsage::of(store), Instant::now());
    while began.elapsed() < SETTLE_TIMEOUT {
        tokio::time::sleep(POLL_INTERVAL).await;
        let usage = DiskUsage::of(store);
        if usage != last {
            (last, changed) = (usage, Instant::now());
        } else if changed.elapsed() >= STABLE_FOR {
            return true;
        }
    }
    false
}
