//! Times a call to an agent that imports `openai` after a pause, with and without its frozen process.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use prism_api::routes;
use serde_json::{Value, json};

use super::prism::AgentNode;
use crate::Scale;
use crate::stats::{percentile_ms, ratio};

const ENVIRONMENT: &str = "/opt/prism-test/agents";
const TARGET_SPEEDUP: f64 = 20.0;

/// At full scale, the warm agent has the default settings. The cold one differs only in `keep_warm`.
pub async fn measure(node: &AgentNode, scale: Scale) -> Result<Value> {
    if !Path::new(ENVIRONMENT).exists() {
        return Ok(
            json!({"skipped": "openai is not installed; run `sudo scripts/setup-test-host`"}),
        );
    }
    let (samples, pause) = scale.pick((3, 60), (2, 1));
    let idle_after = scale.pick("5s", "200ms");
    for (name, keep_warm) in [("warm", "10m"), ("cold", "0s")] {
        let flags = format!(
            "--python {ENVIRONMENT} --memory 512Mi --idle-after {idle_after} --keep-warm {keep_warm}"
        );
        node.start_program(name, include_str!("openai_agent.py"), &flags)?;
    }
    let (mut warm, mut cold) = (Vec::new(), Vec::new());
    for sample in 0..samples {
        node.wait_for("warm", "WAITING", true).await?;
        node.wait_for("cold", "WAITING", false).await?;
        tokio::time::sleep(Duration::from_secs(pause)).await;
        warm.push(time_call(node, "warm", 1).await?);
        cold.push(time_call(node, "cold", sample + 2).await?);
    }
    let (warm_ms, cold_ms) = (percentile_ms(&mut warm, 0.5), percentile_ms(&mut cold, 0.5));
    let speedup = ratio(cold_ms, warm_ms);
    Ok(json!({
        "samples": samples,
        "pause_s": pause,
        "warm_p50_ms": warm_ms,
        "cold_p50_ms": cold_ms,
        "speedup": speedup,
        "meets_target": speedup.is_some_and(|speedup| speedup >= TARGET_SPEEDUP),
    }))
}

async fn time_call(node: &AgentNode, name: &str, expected_run: u64) -> Result<Duration> {
    let began = Instant::now();
    node.call(name, "ping", Value::Null).await?;
    let took = began.elapsed();
    let agent = node.client.request(routes::AgentGet.at(name)).await?;
    let run = &agent["fence"];
    ensure!(
        *run == expected_run,
        "run {run} of agent {name} answered, instead of run {expected_run}"
    );
    Ok(took)
}
