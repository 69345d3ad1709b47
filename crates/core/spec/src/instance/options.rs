//! Container settings that both engines support, with Docker's meaning.

use core::net::IpAddr;
use std::collections::BTreeMap;

use prism_types::{Bytes, is_default};
use serde::{Deserialize, Serialize};

/// The names of `ulimits`. The index is the kernel's `RLIMIT_` number.
pub const ULIMIT_NAMES: &[&str] = &[
    "cpu",
    "fsize",
    "data",
    "stack",
    "core",
    "rss",
    "nproc",
    "nofile",
    "memlock",
    "as",
    "locks",
    "sigpending",
    "msgqueue",
    "nice",
    "rtprio",
    "rttime",
];

/// Name resolution, file systems, limits and privileges of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ContainerOptions {
    /// The host name that the program sees.
    #[serde(skip_serializing_if = "is_default")]
    pub hostname: Option<String>,
    /// The domain name that the program sees.
    #[serde(skip_serializing_if = "is_default")]
    pub domainname: Option<String>,
    /// Entries of `/etc/hosts`: a name, then an address or [`Self::HOST_GATEWAY`].
    #[serde(skip_serializing_if = "is_default")]
    pub extra_hosts: Vec<(String, String)>,
    /// DNS servers for names outside the service network.
    #[serde(skip_serializing_if = "is_default")]
    pub dns: Vec<IpAddr>,
    /// DNS search domains.
    #[serde(skip_serializing_if = "is_default")]
    pub dns_search: Vec<String>,
    /// Mounts the root file system read-only.
    #[serde(skip_serializing_if = "is_default")]
    pub read_only: bool,
    /// File systems in memory.
    #[serde(skip_serializing_if = "is_default")]
    pub tmpfs: Vec<TmpfsMount>,
    /// The size of `/dev/shm`.
    #[serde(skip_serializing_if = "is_default")]
    pub shm_size: Option<Bytes>,
    /// Resource limits, by their name in [`ULIMIT_NAMES`].
    #[serde(skip_serializing_if = "is_default")]
    pub ulimits: BTreeMap<String, UlimitRange>,
    /// Capabilities to add, in upper case without `CAP_`, or `ALL`.
    #[serde(skip_serializing_if = "is_default")]
    pub cap_add: Vec<String>,
    /// Capabilities to drop, named as in `cap_add`.
    #[serde(skip_serializing_if = "is_default")]
    pub cap_drop: Vec<String>,
    /// Stops set-user-ID programs from gaining privileges.
    #[serde(skip_serializing_if = "is_default")]
    pub no_new_privileges: bool,
    /// Runs the program on a terminal.
    #[serde(skip_serializing_if = "is_default")]
    pub tty: bool,
    /// Keeps the program's standard input open.
    #[serde(skip_serializing_if = "is_default")]
    pub stdin_open: bool,
    /// The amount of output to keep. `None` uses the node's default.
    #[serde(skip_serializing_if = "is_default")]
    pub log_bytes: Option<Bytes>,
    /// Resources whose limit drivers do not enforce.
    #[serde(skip_serializing_if = "is_default")]
    pub unlimited: UnlimitedResources,
    /// The mode and owner of secret files, by mount point. Only stacks set them.
    #[serde(skip_serializing_if = "is_default")]
    pub secret_access: BTreeMap<String, FileAccess>,
    /// Set only by the build service. Needs data format 4.
    #[serde(skip_serializing_if = "is_default")]
    pub build: Option<Box<super::BuildStepSpec>>,
}

impl ContainerOptions {
    /// Stands for the node's address in `extra_hosts`.
    pub const HOST_GATEWAY: &str = "host-gateway";
}

/// The mode and owner of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileAccess {
    /// Permission bits.
    pub mode: u32,
    /// The user and group. `None` is the main program's user.
    pub owner: Option<(u32, u32)>,
}

/// One entry of `tmpfs`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TmpfsMount {
    /// The mount point.
    pub at: String,
    /// The size limit.
    #[serde(skip_serializing_if = "is_default")]
    pub size: Option<Bytes>,
    /// Permission bits of the root directory.
    #[serde(skip_serializing_if = "is_default")]
    pub mode: Option<u32>,
    /// Owner of the root directory.
    #[serde(skip_serializing_if = "is_default")]
    pub uid: Option<u32>,
    /// Group of the root directory.
    #[serde(skip_serializing_if = "is_default")]
    pub gid: Option<u32>,
    /// Allows programs in it to run.
    #[serde(skip_serializing_if = "is_default")]
    pub exec: bool,
}

/// One resource limit. The value -1 is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UlimitRange {
    /// The limit in effect.
    pub soft: i64,
    /// The program can raise `soft` up to this value.
    pub hard: i64,
}

/// Resources without a limit, which is Compose's default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct UnlimitedResources {
    /// No CPU limit.
    #[serde(skip_serializing_if = "is_default")]
    pub cpu: bool,
    /// No memory limit.
    #[serde(skip_serializing_if = "is_default")]
    pub memory: bool,
    /// No disk limit.
    #[serde(skip_serializing_if = "is_default")]
    pub disk: bool,
}
