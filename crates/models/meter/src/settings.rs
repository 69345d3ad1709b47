//! The settings that a worker stages for the meters of one job or instance.

use std::path::PathBuf;

use prism_types::model::ModelApi;
use prism_types::{Id, Name};
use serde::{Deserialize, Serialize};

/// Part of the relay's settings, which are in a directory that only the node's account can read.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MeterSettings {
    /// The job or instance.
    pub owner: Id,
    /// The job, sandbox, workload or agent.
    pub work: Id,
    /// The namespace of the work.
    pub namespace: Name,
    /// The APIs that the work may call.
    pub apis: Vec<MeteredApi>,
    /// The hub's socket. The path may be too long for a socket address.
    pub hub_socket: PathBuf,
    /// The directory of the work's journals. The meter creates it for its first call.
    pub journal_dir: PathBuf,
    /// A directory whose files each hold a secret to mask in bodies.
    pub secrets_dir: PathBuf,
}

/// A model API with its key.
#[derive(Clone, Serialize, Deserialize)]
pub struct MeteredApi {
    /// The spec's entry.
    pub api: ModelApi,
    /// The key, or `None` for a server that needs none.
    pub key: Option<String>,
}

impl std::fmt::Debug for MeteredApi {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.api.fmt(f)
    }
}
