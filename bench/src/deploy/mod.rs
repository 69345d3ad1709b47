//! `deploy`: `prismctl deploy` compared with `docker compose up --build`, and the memory of a build.
//!
//! Both tools run in the network namespace of a private Docker engine. The scripts describe the method.

use std::fs;
use std::path::Path;

use anyhow::Result;
use prism_driver_kit::docker::DockerEngine;
use serde_json::{Value, json};

use crate::Scale;
use crate::shell::Shell;
use crate::stats::{block_on, ratio};

const REQUIRED: [&str; 3] = [
    "/opt/prism-test/builds",
    "/opt/prism-test/builders/bin/docker-compose",
    "/opt/prism-test/docker26",
];

pub fn run(scale: Scale) -> Result<Value> {
    let has_tools = REQUIRED.iter().all(|path| Path::new(path).exists());
    if !rustix::process::geteuid().is_root() || !has_tools {
        return Ok(json!({"skipped": "needs root and `scripts/setup-test-host --long`"}));
    }
    let engine = DockerEngine::with_buildx();
    let arguments = format!("{} {}", engine.host(), scale.pick("3 9", "1 1"));
    let mut metrics = engine.in_network(|| measure(include_str!("times.py"), &arguments))?;
    let memory =
        |mib: u32| engine.in_network(|| measure(include_str!("memory.py"), &mib.to_string()));
    let mib: u32 = scale.pick(100, 2);
    let (small, large) = (memory(mib)?, memory(10 * mib)?);
    let peaks = large["peak_kib"].as_f64().zip(small["peak_kib"].as_f64());
    let growth = peaks.and_then(|(large, small)| ratio(large, small));
    metrics["memory"] =
        json!({"small": small, "large": large, "ratio_at_ten_times_the_bytes": growth});
    metrics["quick"] = json!(scale.quick);
    Ok(metrics)
}

/// Runs a Python script against a new server, and returns its JSON output.
fn measure(script: &str, arguments: &str) -> Result<Value> {
    let mut shell = Shell::new()?;
    fs::write(shell.home().join("measure.py"), script)?;
    let pid = block_on(async { shell.start_prismd("").map(|(_, pid)| pid) })?;
    let outcome = shell.time(&format!(
        "SERVER_PID={pid} python3 measure.py {arguments} > metrics.json"
    ));
    shell.stop_daemons();
    let cleanup = shell.time("prismd end --data-dir=data");
    outcome.and(cleanup)?;
    let output = fs::read(shell.home().join("metrics.json"))?;
    Ok(serde_json::from_slice(&output)?)
}
