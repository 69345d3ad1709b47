//! Read-only files and directories that belong to a revision.

use std::collections::BTreeSet;

use prism_types::is_default;
use serde::{Deserialize, Serialize};

use super::InstanceSpec;

/// A read-only file or directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ContentMount {
    /// The mount point.
    pub at: String,
    /// The mounted content.
    pub source: ContentSource,
    /// Overrides the permission bits.
    #[serde(default, skip_serializing_if = "is_default")]
    pub mode: Option<u32>,
    /// Overrides the owner.
    #[serde(default, skip_serializing_if = "is_default")]
    pub uid: Option<u32>,
    /// Overrides the group.
    #[serde(default, skip_serializing_if = "is_default")]
    pub gid: Option<u32>,
}

/// The content of a [`ContentMount`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ContentSource {
    /// Part of an uploaded tree.
    Tree {
        /// The digest of the manifest, as in [`crate::TreeSpec::sha256`]. Another digest is another
        /// revision, so the manifest should not record real file times.
        digest: String,
        /// A file or directory in the tree; empty for the whole tree.
        path: String,
    },
    /// A file with this text.
    Text(String),
}

impl InstanceSpec {
    /// The manifest digests of all trees that the instance uses, sorted and without duplicates.
    pub fn tree_digests(&self) -> Vec<&str> {
        let trees = self.project.trees.iter().map(|tree| tree.sha256.as_str());
        let mounted = self.mounts.iter().filter_map(|mount| match &mount.source {
            ContentSource::Tree { digest, .. } => Some(digest.as_str()),
            ContentSource::Text(_) => None,
        });
        let synced = self
            .attached
            .volumes
            .iter()
            .filter_map(|v| v.sync.as_deref());
        let mut digests: Vec<&str> = trees.chain(mounted).chain(synced).collect();
        digests.sort_unstable();
        digests.dedup();
        digests
    }

    /// Fails if two mounts have the same mount point.
    pub(crate) fn check_mount_points(&self) -> Result<(), String> {
        let paths = self.attached.paths.iter().map(|volume| &volume.at);
        let mut points = paths
            .chain(self.anonymous_volumes())
            .chain(self.attached.volumes.iter().map(|volume| &volume.at))
            .chain(self.mounts.iter().map(|mount| &mount.at))
            .chain(self.options.tmpfs.iter().map(|mount| &mount.at));
        let mut seen = BTreeSet::new();
        match points.find(|at| !seen.insert(*at)) {
            Some(at) => Err(format!("{at} is mounted twice; remove one of the mounts")),
            None => Ok(()),
        }
    }
}
