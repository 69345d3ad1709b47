//! The size of an agent's directory, and the agent's warnings.

use prism_types::{Name, is_default};
use serde::{Deserialize, Serialize};

use crate::{AgentRecord, AgentTable, BlobRef, Text};

/// The size of an agent's saved files, and warnings about unsaved files and inserted steps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentFiles {
    /// The size that counts against the namespace's disk quota.
    #[serde(rename = "b", default, skip_serializing_if = "is_default")]
    pub bytes: u64,
    /// Whether the directory grew beyond that quota, and the agent has yet to park.
    #[serde(rename = "q", default, skip_serializing_if = "is_default")]
    pub outgrew_quota: bool,
    /// The newest warnings since the last upgrade, oldest first.
    #[serde(rename = "w", default, skip_serializing_if = "is_default")]
    pub warnings: Vec<Text>,
}

/// A report about the files of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileReport {
    /// The size of the version that is about to be committed.
    Size {
        /// See [`AgentFiles::bytes`].
        bytes: u64,
        /// Whether the namespace then exceeds its disk quota.
        exceeds_quota: bool,
    },
    /// A save changes at most modification times, so it does not prevent adopting a fork.
    Unchanged {
        /// The version that the new one was compared with.
        committed: Option<BlobRef>,
        /// The version that is about to be committed.
        version: BlobRef,
    },
    /// Adds warnings.
    Warnings(Vec<Text>),
    /// The next version may include partial writes of this open step, which declared writes.
    PartlySaved(Text),
    /// Parks the agent with this message. Replies `Held`.
    QuotaExceeded(Text),
}

impl AgentRecord {
    /// See [`AgentFiles::bytes`].
    pub fn directory_bytes(&self) -> u64 {
        self.files.as_ref().map_or(0, |files| files.bytes)
    }

    /// See [`AgentFiles::warnings`].
    pub fn warnings(&self) -> &[Text] {
        self.files
            .as_ref()
            .map(|files| &files.warnings[..])
            .unwrap_or_default()
    }
}

impl AgentTable {
    /// The total size of the saved directories in a namespace.
    pub fn directory_bytes(&self, namespace: &Name) -> u64 {
        let resident = self.namespaces.get(namespace);
        resident.map_or(0, |entry| entry.directory_bytes) + self.cold.saved_bytes(namespace)
    }
}
