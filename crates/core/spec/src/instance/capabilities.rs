//! Linux capabilities, and the settings that give an instance control over its node.

use super::{InstanceSpec, KindSpec};

/// Capability names without `CAP_`. The index is the kernel's number.
pub const CAPABILITIES: &[&str] = &[
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "KILL",
    "SETGID",
    "SETUID",
    "SETPCAP",
    "LINUX_IMMUTABLE",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_ADMIN",
    "NET_RAW",
    "IPC_LOCK",
    "IPC_OWNER",
    "SYS_MODULE",
    "SYS_RAWIO",
    "SYS_CHROOT",
    "SYS_PTRACE",
    "SYS_PACCT",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_NICE",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "MKNOD",
    "LEASE",
    "AUDIT_WRITE",
    "AUDIT_CONTROL",
    "SETFCAP",
    "MAC_OVERRIDE",
    "MAC_ADMIN",
    "SYSLOG",
    "WAKE_ALARM",
    "BLOCK_SUSPEND",
    "AUDIT_READ",
    "PERFMON",
    "BPF",
    "CHECKPOINT_RESTORE",
];

/// The capabilities that Docker grants by default.
pub const DEFAULT_CAPABILITIES: &[&str] = &[
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

/// Further capabilities that give no control over the node from within a user namespace.
const HARMLESS_CAPABILITIES: &[&str] = &[
    "DAC_READ_SEARCH",
    "IPC_LOCK",
    "LEASE",
    "NET_BROADCAST",
    "SYS_NICE",
    "SYS_RESOURCE",
];

impl InstanceSpec {
    /// Whether this is a container workload on Prism's engine, which gets Docker's default rights
    /// within a user namespace.
    pub fn is_native_container(&self) -> bool {
        matches!(self.kind, KindSpec::Container(_))
            && self.program().is_some()
            && self.agent.is_none()
    }

    /// Whether the node's operator must allow privileged containers. Includes `privileged: true`.
    pub fn needs_privilege(&self) -> bool {
        self.privileged_setting().is_some()
    }

    /// The first setting that [`Self::needs_privilege`], for messages.
    pub fn privileged_setting(&self) -> Option<&'static str> {
        // A guest's capabilities apply only to its own kernel.
        if self.is_guest() {
            return None;
        }
        let is_unprivileged = |name: &String| {
            DEFAULT_CAPABILITIES.contains(&name.as_str())
                || self.is_native_container() && HARMLESS_CAPABILITIES.contains(&name.as_str())
        };
        if !self.options.cap_add.iter().all(is_unprivileged) {
            return Some("`cap_add`");
        }
        let KindSpec::Docker(docker) = &self.kind else {
            return None;
        };
        let host = &docker.host;
        let settings = [
            (docker.privileged, "`privileged: true`"),
            (host.network, "`network_mode: host`"),
            (host.pid, "`pid: host`"),
            (host.ipc, "`ipc: host`"),
            (host.socket.is_some(), "the Docker socket"),
            (!host.devices.is_empty(), "`devices`"),
            (!host.security_opt.is_empty(), "`security_opt`"),
        ];
        settings
            .into_iter()
            .find_map(|(is_set, name)| is_set.then_some(name))
    }
}
