//! Saves a worker's capabilities and connection status for `prismctl doctor`. A worker has no API, and a
//! service may have fewer privileges than the user's shell.

use std::fs;
use std::path::Path;

use prism_runtime::Capability;

const FILE: &str = "capabilities.json";

/// Is there while the worker has no session, and says why.
const NO_SESSION: &str = "no-session";

pub(crate) fn write(data: &Path, all: &[Capability]) {
    let written = serde_json::to_vec(all).map(|bytes| fs::write(data.join(FILE), bytes));
    if !matches!(written, Ok(Ok(()))) {
        tracing::warn!("cannot save this worker's capabilities for prismctl doctor");
    }
}

/// Notes why there is no session, or that there is one.
pub(crate) fn note_session(data: &Path, lack: Option<&str>) {
    let path = data.join(NO_SESSION);
    let _the_log_has_it_too = match lack {
        Some(why) => fs::write(path, why),
        None => fs::remove_file(path),
    };
}

/// Why the worker of this directory has no session with a server, if it is running and has none.
pub fn worker_without_session(data: &Path) -> Option<String> {
    let why = fs::read_to_string(data.join(NO_SESSION)).ok()?;
    is_running(data).then_some(why)
}

/// What the worker of this directory found at its start, if it is running.
pub fn worker_capabilities(data: &Path) -> Option<Vec<Capability>> {
    let all = serde_json::from_slice(&fs::read(data.join(FILE)).ok()?).ok()?;
    is_running(data).then_some(all)
}

/// Whether a node runs from this directory.
pub fn is_running(data: &Path) -> bool {
    prism_fs::is_locked(&data.join("node.lock"))
}
