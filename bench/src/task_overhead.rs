//! `task-overhead`: what Prism itself costs per task, and whether that grows with the size of the job.

use anyhow::Result;
use serde_json::{Value, json};

use crate::Scale;
use crate::host::cpus;
use crate::plane::Plane;
use crate::stats::{block_on, median, per_s, round};

/// Number of tasks that the single worker runs concurrently, reported as `lanes`. The value matches
/// a large machine, so that round-trip latency does not limit the rate. One slot per CPU is
/// measured separately, as `lanes_few`.
const SLOTS: u32 = 2048;
/// Runs per job size, each on a new control plane; the median is reported. The largest size runs once.
const REPEATS: usize = 3;

pub fn run(scale: Scale) -> Result<Value> {
    let sizes = scale.pick([10_000, 100_000, 1_000_000], [500, 1_000, 2_000]);
    let mut rates = Vec::new();
    let mut curve = Vec::new();
    for size in sizes {
        let repeats = if size == sizes[2] { 1 } else { REPEATS };
        let rate = block_on(measure(size, SLOTS, repeats))?;
        eprintln!("{size} tasks: {rate:.0} tasks/s");
        rates.push(rate);
        curve.push(json!({"tasks": size, "tasks_per_s": rate, "us_per_task": round(1e6 / rate)}));
    }
    let cpu_slots = u32::try_from(cpus()).unwrap_or(u32::MAX);
    let cpu_slots_rate = block_on(measure(sizes[0], cpu_slots, REPEATS))?;
    eprintln!(
        "{} tasks, {cpu_slots} at once: {cpu_slots_rate:.0} tasks/s",
        sizes[0]
    );
    Ok(json!({
        "lanes": SLOTS,
        "lanes_few": cpu_slots,
        "tasks_per_s_10k_few_lanes": cpu_slots_rate,
        "tasks_per_s_10k": rates[0],
        "tasks_per_s_1m": rates[2],
        "cost_ratio": round(rates[0] / rates[2]),
        "curve": curve,
        "quick": scale.quick,
    }))
}

async fn measure(size: u32, slots: u32, repeats: usize) -> Result<f64> {
    let mut times = Vec::new();
    for _ in 0..repeats {
        let dir = tempfile::tempdir()?;
        let plane = Plane::start(dir.path(), 1, slots).await?;
        times.push(plane.run_job(size).await?);
        plane.print_stats();
        plane.stop().await;
    }
    Ok(per_s(u64::from(size), median(times)))
}
