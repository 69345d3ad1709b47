//! `streams`: file copies and a forwarded port, compared with OpenSSH over the same link.
//!
//! The link lies between Prism's server and worker, and between `ssh` and `sshd`.

mod measure;
mod relay;
mod setup;

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use crate::Scale;
use crate::shell::Shell;
use crate::stats::ratio;
use setup::{Testbed, Tool};

const STALLED_READERS: usize = 8;

pub fn run(scale: Scale) -> Result<Value> {
    if !rustix::process::geteuid().is_root() || !Path::new("/usr/sbin/sshd").exists() {
        return Ok(
            json!({"skipped": "needs root and sshd; scripts/setup-test-host --long installs it"}),
        );
    }
    crate::procs::raise_open_file_limit()?;
    let (file_mib, idle) = scale.pick((128, 1_000), (2, 20));
    let mut metrics = json!({"file_mib": file_mib, "idle_streams": idle, "stalled_readers": STALLED_READERS, "quick": scale.quick});
    for round_trip_ms in [0, 20] {
        eprintln!("round trip of {round_trip_ms} ms");
        let testbed = Testbed::new(Duration::from_millis(round_trip_ms), file_mib)?;
        metrics[format!("rtt_{round_trip_ms}_ms")] = compare(testbed, idle, scale)?;
    }
    Ok(metrics)
}

fn compare(mut testbed: Testbed, idle: usize, scale: Scale) -> Result<Value> {
    let tool = testbed.start_openssh()?;
    let openssh = measure_tool(&testbed.shell, &tool, idle, scale)?;
    eprintln!("OpenSSH: {openssh}");
    let tool = testbed.start_prism()?;
    let prism = measure_tool(&testbed.shell, &tool, idle, scale)?;
    eprintln!("Prism: {prism}");
    let quiet = measure::longest_heartbeat_gap(&testbed.shell, scale.pick(3, 1))?;
    let _unread = measure::start_downloads(&tool, STALLED_READERS)?;
    let stalled = measure::longest_heartbeat_gap(&testbed.shell, scale.pick(6, 2))?;
    Ok(json!({
        "ratio_to_openssh": ratios(&prism["mib_per_s"], &openssh["mib_per_s"]),
        "ratio_to_openssh_beside_idle": ratios(&prism["mib_per_s_beside_idle"], &openssh["mib_per_s_beside_idle"]),
        "heartbeat_gap_max_ms": {"quiet": quiet, "beside_stalled": stalled},
        "prism": prism,
        "openssh": openssh,
    }))
}

fn measure_tool(shell: &Shell, tool: &Tool, idle: usize, scale: Scale) -> Result<Value> {
    let time = Duration::from_millis(scale.pick(2_000, 200));
    // Idle streams come first, because memory that transfers had freed would hide their cost.
    let (streams, memory) = measure::open_idle(tool, idle)?;
    let beside_idle = measure::rates(shell, tool, time)?;
    drop(streams);
    // Let the remote ends close.
    std::thread::sleep(time);
    let alone = measure::rates(shell, tool, time)?;
    Ok(json!({
        "ratio_beside_idle": ratios(&beside_idle, &alone),
        "mib_per_s": alone,
        "mib_per_s_beside_idle": beside_idle,
        "kib_per_idle_stream": memory,
    }))
}

fn ratios(rates: &Value, base: &Value) -> Value {
    let of = |name: &str| ratio(rates[name].as_f64()?, base[name].as_f64()?);
    json!({"upload": of("upload"), "download": of("download"), "port": of("port")})
}
