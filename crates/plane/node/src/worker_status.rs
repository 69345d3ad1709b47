//! What a worker's host can do, for `prismctl doctor`: a service may be allowed less than a shell, and a worker has no API to ask.

use std::fs::{self, File, TryLockError};
use std::path::Path;

use prism_runtime::Capability;

const FILE: &str = "capabilities.json";

pub(crate) fn write(data: &Path, all: &[Capability]) {
    let written = serde_json::to_vec(all).map(|bytes| fs::write(data.join(FILE), bytes));
    if !matches!(written, Ok(Ok(()))) {
        tracing::warn!("prismctl doctor will not see what this worker lacks");
    }
}

/// What the worker of this directory found at its start, if it is running.
pub fn worker_capabilities(data: &Path) -> Option<Vec<Capability>> {
    let all = serde_json::from_slice(&fs::read(data.join(FILE)).ok()?).ok()?;
    let lock = File::open(data.join("node.lock")).ok()?;
    matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)).then_some(all)
}
