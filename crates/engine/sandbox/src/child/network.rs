//! Selects a sandbox's network namespace. Reuses the pooled one unless the sandbox has a relay or a
//! previous run's connections still hold ports.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use prism_sys::{mounts, process};

use super::{Context, SetupResult, SlotHandles, StepContext};

/// Counts the sockets of the namespace in which it was opened.
pub struct SocketCounter(File);

impl SocketCounter {
    pub fn here() -> io::Result<Self> {
        File::open("/proc/self/net/sockstat").map(Self)
    }

    /// Whether any of TCP is in use or in `TIME_WAIT`.
    pub fn linger(&self) -> bool {
        let mut text = [0; 256];
        let length = self.0.read_at(&mut text, 0).unwrap_or(0);
        let text = String::from_utf8_lossy(&text[..length]);
        !(text.contains("TCP: inuse 0 ") && text.contains(" tw 0 "))
    }
}

/// Lets any user bind ports below 1024, since a sandbox has no capabilities over its network.
///
/// Pass the sandbox's own procfs if it has one. In a shared one, the dentries of all network
/// namespaces land in one hash chain, so each lookup is linear in the number of sandboxes.
pub fn allow_low_ports(proc: &Path) {
    let _read_only = fs::write(proc.join("sys/net/ipv4/ip_unprivileged_port_start"), "0");
}

/// Enters it, while the host's `/proc` is still seen.
pub fn enter(
    ctx: &Context<'_>,
    place: &SlotHandles<'_>,
    launch: &prism_runtime::Launch,
) -> SetupResult<()> {
    let net = place.net.ok_or("no network namespace")?;
    process::join(ctx.proof, net, libc::CLONE_NEWNET).step("join the network namespace")?;
    if launch.network.is_some() || SocketCounter::here().is_ok_and(|sockets| sockets.linger()) {
        super::unshare(ctx, libc::CLONE_NEWNET)?;
        mounts::loopback_up().step("bring the loopback up")?;
    }
    if ctx.template.shares_proc {
        allow_low_ports(Path::new("/proc"));
    }
    launch.network.as_deref().map_or(Ok(()), |dir| {
        crate::relay::join(dir, &launch.id).step("network")
    })
}
