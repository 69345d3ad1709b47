//! One build of an app's source.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// An image of an app, and what its source said about running it. A rollback returns to both.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AppRelease {
    /// The pinned image.
    pub image: String,
    /// The source's Git commit, followed by `-dirty` if files differed from it.
    pub commit: Option<String>,
    /// A digest of the source's files. Unlike the image, it stays the same when build arguments change.
    pub source: Option<String>,
    /// The directory of the image that holds the code, if the Dockerfile shows it.
    pub code_directory: Option<String>,
    /// The paths in that directory that are known to hold code.
    pub code_paths: Vec<String>,
    /// The image's web port.
    pub port: Option<u16>,
    /// Whether the source has only processes that serve no port.
    pub workers_only: bool,
    /// The Procfile's `release` command.
    pub release_command: Option<String>,
    /// The Procfile's commands other than `web` and `release`, by process.
    pub processes: BTreeMap<String, String>,
    /// Whether a user has rolled back from this image since it was last deployed.
    pub rolled_back: bool,
}
