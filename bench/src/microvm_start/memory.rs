//! Measures the memory that idle guests add. The daemon and the helpers count with their growth in anonymous memory.
//! Monitors count with their proportional set size, and each guest's init with its RSS.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use prism_vmm::probe::{MONITORS, program_name};
use serde_json::{Value, json};

use super::BUSYBOX;
use super::prism::GuestNode;
use crate::node::first_output;
use crate::procs;
use crate::stats::round;

/// Lets the processes of finished commands and removed guests exit.
const SETTLE_TIME: Duration = Duration::from_secs(2);

struct HostMemory {
    daemon_mib: f64,
    /// The supervisor and all its descendants except monitors.
    helpers_mib: f64,
    monitors_mib: f64,
}

impl HostMemory {
    async fn measure(node: &GuestNode) -> Result<Self> {
        tokio::time::sleep(SETTLE_TIME).await;
        let pids = procs::of_node(&node.data_dir).into_iter();
        let (monitors, helpers): (Vec<_>, _) = pids.partition(|pid| is_monitor(*pid));
        Ok(Self {
            daemon_mib: anonymous_mib(&[node.pid]),
            helpers_mib: anonymous_mib(&helpers),
            monitors_mib: pss_mib(&monitors)?,
        })
    }
}

/// Boots `count` guests on an empty node. `prism_mib` is the sum of the daemon, the helpers and the guest's init.
pub async fn per_guest(node: &GuestNode, count: u32) -> Result<Value> {
    let before = HostMemory::measure(node).await?;
    let mut init_mib = 0.0;
    for _ in 0..count {
        let guest = node.start_guest(None).await?;
        let argv = [BUSYBOX, "grep", "VmRSS", "/proc/1/status"];
        let status = first_output(&node.client, &guest.id, &argv).await?;
        init_mib += field_mib(&status, "VmRSS:")?;
    }
    let after = HostMemory::measure(node).await?;
    // Memory that the daemon releases from earlier work is no saving.
    let daemon_mib = (after.daemon_mib - before.daemon_mib).max(0.0);
    let helpers_mib = after.helpers_mib - before.helpers_mib;
    let each = |mib: f64| round(mib / f64::from(count));
    Ok(json!({
        "guests": count,
        "daemon_mib": each(daemon_mib),
        "helpers_mib": each(helpers_mib),
        "guest_init_mib": each(init_mib),
        "prism_mib": each(daemon_mib + helpers_mib + init_mib),
        "monitor_mib": each(after.monitors_mib),
    }))
}

pub fn is_monitor(pid: u32) -> bool {
    // The kernel truncates the name.
    let name = fs::read_to_string(format!("/proc/{pid}/comm"));
    name.is_ok_and(|name| {
        MONITORS
            .into_iter()
            .any(|kind| program_name(kind).starts_with(name.trim_end()))
    })
}

fn anonymous_mib(pids: &[u32]) -> f64 {
    pids.iter().copied().map(procs::anonymous_kib).sum::<u64>() as f64 / 1024.0
}

fn pss_mib(pids: &[u32]) -> Result<f64> {
    let of_process = |pid| {
        let path = format!("/proc/{pid}/smaps_rollup");
        let text = fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
        field_mib(&text, "Pss:")
    };
    pids.iter().map(of_process).sum()
}

fn field_mib(text: &str, field: &str) -> Result<f64> {
    let kib = procs::field_kib(text, field).with_context(|| format!("no {field} in {text:?}"))?;
    Ok(kib as f64 / 1024.0)
}
