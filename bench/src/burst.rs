//! `burst`: starts many concurrent sandboxes on one node, removes them and checks for leaks.

use std::time::{Duration, Instant};

use anyhow::Result;
use prism_api::routes;
use serde_json::{Value, json};

use crate::leaks::LeakCheck;
use crate::stats::{block_on, round};
use crate::{Scale, fleet, host};

/// Time limit for starting sandboxes. Only those started within it are counted.
const START_TIMEOUT: Duration = Duration::from_secs(120);

pub fn run(scale: Scale) -> Result<Value> {
    let mut curve = Vec::new();
    for size in scale.pick([100, 1_000, 10_000], [2, 5, 20]) {
        let point = block_on(measure(size))?;
        eprintln!("{point}");
        curve.push(point);
    }
    let mut metrics = curve.last().cloned().unwrap_or_default();
    metrics["curve"] = json!(curve);
    metrics["quick"] = json!(scale.quick);
    Ok(metrics)
}

async fn measure(size: usize) -> Result<Value> {
    let (node, leaks) = LeakCheck::start(fleet::warm_up).await?;
    let free = host::memory("MemAvailable:").unwrap_or_default();

    let start = Instant::now();
    let (ids, problem) = fleet::create_many(&node.client, size, START_TIMEOUT).await;
    let start_duration = start.elapsed();
    if let Some(problem) = problem {
        eprintln!("not all of {size} came up: {problem:#}");
    }
    let count = node.client.list(routes::SandboxList).await?.len();
    let used = free.saturating_sub(host::memory("MemAvailable:").unwrap_or_default());

    let start = Instant::now();
    if let Err(e) = fleet::delete_all(&node.client, &ids).await {
        eprintln!("not all of them could be deleted: {e:#}");
    }
    let leaked_after_cleanup = leaks.after_cleanup().await;
    let cleanup_duration = start.elapsed();
    let leaked_after_stop = leaks.after_stop(node).await;
    Ok(json!({
        "asked": size,
        "count": count.min(ids.len()),
        "up_s": round(start_duration.as_secs_f64()),
        "down_s": round(cleanup_duration.as_secs_f64()),
        "left_over": leaked_after_cleanup + leaked_after_stop,
        "kib_per_sandbox": round(used as f64 / 1024.0 / ids.len().max(1) as f64),
    }))
}
