//! The `docker` kind.

use prism_types::is_default;
use serde::{Deserialize, Serialize};

use super::ProgramSpec;

/// A container on the node's Docker engine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DockerSpec {
    /// The image as written. [`super::ResolvedInputs::image`] has the pinned reference.
    pub image: String,
    /// Overrides of the image's settings.
    #[serde(default, skip_serializing_if = "is_default")]
    pub program: ProgramSpec,
    /// Maximum number of processes and threads.
    pub pids: u32,
    /// Whether the container runs in Docker's privileged mode.
    #[serde(default, skip_serializing_if = "is_default")]
    pub privileged: bool,
    /// Relative CPU weight. `None` uses the engine's default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cpu_shares: Option<u32>,
}

impl DockerSpec {
    /// The name of this kind.
    pub const KIND: &str = "docker";
}
