//! Times how long a message takes to reach an agent that has no process.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::prism::AgentNode;
use crate::stats::percentile_ms;

/// `process` ends at the first line of the Python program. `delivered` adds its imports and the receipt of the message.
pub async fn measure(node: &AgentNode, samples: usize) -> Result<Value> {
    let mut stages = [("process", Vec::new()), ("delivered", Vec::new())];
    for sample in 0..samples {
        let name = format!("wake-{sample}");
        node.start_python(&name, "100ms").await?;
        node.wait_without_process(&name, "WAITING").await?;
        let sent = SystemTime::now().duration_since(UNIX_EPOCH)?;
        let reply = node.call(&name, "wake_times", json!({})).await?;
        for (stage, times) in &mut stages {
            let took = reply[*stage]
                .as_u64()
                .and_then(|ns| Duration::from_nanos(ns).checked_sub(sent));
            times.push(
                took.with_context(|| format!("the message did not start a new process: {reply}"))?,
            );
        }
        node.wait_without_process(&name, "COMPLETED").await?;
    }
    let mut metrics = json!({"samples": samples});
    for (stage, mut times) in stages {
        metrics[format!("{stage}_p50_ms")] = json!(percentile_ms(&mut times, 0.5));
        metrics[format!("{stage}_max_ms")] = json!(percentile_ms(&mut times, 1.0));
    }
    Ok(metrics)
}
