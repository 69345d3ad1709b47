//! `microvm-start`: compares a microVM sandbox's time to first output with a bare QEMU boot and with a start from a memory
//! snapshot, and measures Prism's memory per guest.
//!
//! The kernel is `PRISM_MICROVM_KERNEL` with `PRISM_MICROVM_MODULES`, else the test guests', else the distribution's.

mod bare;
mod memory;
mod prism;

use std::path::Path;

use anyhow::Result;
use prism_daemon::GuestSettings;
use prism_driver_microvm::boot::GuestKernel;
use serde_json::{Value, json};

use self::bare::BareQemu;
use self::prism::GuestNode;
use crate::Scale;
use crate::shell::Shell;
use crate::stats::{block_on, percentile_ms, ratio};

const TEST_GUESTS: &str = "/opt/prism-test/guests";
const MEMORY_MIB: u64 = 256;
/// Both sides print with this program, which must be static.
const BUSYBOX: &str = "/bin/busybox";

pub fn run(scale: Scale) -> Result<Value> {
    let kernel = find_kernel()?;
    let mut shell = Shell::new()?;
    let bare = BareQemu::new(&shell, &kernel)?;
    block_on(async {
        let node = GuestNode::start(&mut shell, &kernel)?;
        // The first boot of each side fills caches.
        bare.time_boot()?;
        let first = node.start_guest(None).await?;
        let snapshot = node.snapshot(&first).await?;
        node.remove(&first).await?;
        let samples = scale.pick(11, 1);
        let mut times = [Vec::new(), Vec::new(), Vec::new()];
        for _ in 0..samples {
            times[0].push(bare.time_boot()?);
            for (times, snapshot) in times[1..].iter_mut().zip([None, Some(&snapshot)]) {
                let guest = node.start_guest(snapshot).await?;
                times.push(guest.first_output);
                node.remove(&guest).await?;
            }
        }
        eprintln!("bare, boot and snapshot: {times:.2?}");
        let [bare_ms, boot_ms, snapshot_ms] = times.map(|mut all| percentile_ms(&mut all, 0.5));
        Ok(json!({
            "monitor": first.status["monitor"],
            "emulated": bare.emulated,
            "samples": samples,
            "bare_qemu_ms": bare_ms,
            "boot_ms": boot_ms,
            "boot_ratio": ratio(boot_ms, bare_ms),
            "uncached_boot_ms": first.first_output.as_millis(),
            "snapshot_ms": snapshot_ms,
            "snapshot_speedup": ratio(boot_ms, snapshot_ms),
            "per_guest": memory::per_guest(&node, scale.pick(8, 1)).await?,
            "quick": scale.quick,
        }))
    })
}

fn find_kernel() -> Result<GuestKernel> {
    let mut settings = GuestSettings::from_env().map_err(anyhow::Error::msg)?;
    let guests = Path::new(TEST_GUESTS);
    if settings.kernel.is_none() && guests.exists() {
        settings.kernel = Some(guests.join("kernel"));
        settings.modules = Some(guests.join("modules"));
    }
    Ok(GuestKernel::find(
        settings.kernel.as_deref(),
        settings.modules.as_deref(),
    )?)
}
