//! The `docker` kind.

use std::collections::BTreeMap;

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
    /// Settings that only stacks use.
    #[serde(default, skip_serializing_if = "is_default")]
    pub host: DockerHostOptions,
}

impl DockerSpec {
    /// The name of this kind.
    pub const KIND: &str = "docker";
}

/// Compose settings that only a Docker engine supports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DockerHostOptions {
    /// Uses the node's network namespace.
    #[serde(skip_serializing_if = "is_default")]
    pub network: bool,
    /// Uses the node's PID namespace.
    #[serde(skip_serializing_if = "is_default")]
    pub pid: bool,
    /// Uses the node's IPC namespace.
    #[serde(skip_serializing_if = "is_default")]
    pub ipc: bool,
    /// The mount point of the engine's socket.
    #[serde(skip_serializing_if = "is_default")]
    pub socket: Option<String>,
    /// Values of Docker's `--security-opt`.
    #[serde(skip_serializing_if = "is_default")]
    pub security_opt: Vec<String>,
    /// Kernel parameters of the container's namespaces.
    #[serde(skip_serializing_if = "is_default")]
    pub sysctls: BTreeMap<String, String>,
    /// Devices of the node, as `SOURCE[:TARGET[:PERMISSIONS]]`.
    #[serde(skip_serializing_if = "is_default")]
    pub devices: Vec<String>,
    /// Supplementary groups, by name or ID.
    #[serde(skip_serializing_if = "is_default")]
    pub group_add: Vec<String>,
    /// Labels of the Docker container.
    #[serde(skip_serializing_if = "is_default")]
    pub labels: BTreeMap<String, String>,
    /// The image's platform, such as `linux/amd64`.
    #[serde(skip_serializing_if = "is_default")]
    pub platform: Option<String>,
    /// Leaves the container off the engine's bridge network.
    #[serde(skip_serializing_if = "is_default")]
    pub no_egress: bool,
}
