//! The hub's files, in a directory that only the node's account can enter.
//!
//! ```text
//! model-calls/hub.sock
//! model-calls/journals/NAMESPACE/WORK/METER.SEGMENT.jsonl
//! model-calls/journals/NAMESPACE/WORK/deleted
//! model-calls/unrecorded/METER.WORK.NAMESPACE
//! ```

use std::path::{Path, PathBuf};

use prism_types::{Id, Name};

pub(crate) const SOCKET_NAME: &str = "hub.sock";

pub(crate) fn root_dir(data_dir: &Path) -> PathBuf {
    data_dir.join("model-calls")
}

pub(crate) fn journals_dir(data_dir: &Path) -> PathBuf {
    root_dir(data_dir).join("journals")
}

pub(crate) fn unrecorded_dir(data_dir: &Path) -> PathBuf {
    root_dir(data_dir).join("unrecorded")
}

/// The socket to which the node's meters connect. It may be too long for a socket address.
pub fn socket_path(data_dir: &Path) -> PathBuf {
    root_dir(data_dir).join(SOCKET_NAME)
}

/// The directory for the journals of one job, sandbox, workload or agent.
pub fn journal_dir(data_dir: &Path, namespace: &Name, work: Id) -> PathBuf {
    let namespace = journals_dir(data_dir).join(namespace.as_str());
    namespace.join(work.to_string())
}
