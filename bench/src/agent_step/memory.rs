//! Measures how much `prismd`'s anonymous memory grows for each agent in a 30-day sleep.
//!
//! Starting 100,000 processes is slow, so that count uses external agents. A smaller count of sandboxed agents shows what a run
//! leaves behind. `PRISM_BENCH_SLEEPERS` overrides both counts.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use prism_api::routes;
use prism_client::Client;
use serde_json::{Value, json};

use super::prism::AgentNode;
use crate::Scale;
use crate::procs::{STARTUP_TRIM_WAIT, anonymous_kib};
use crate::stats::{per_s, ratio, round};

const CONCURRENCY: usize = 32;

#[derive(Clone, Copy)]
enum SleeperKind {
    External,
    Sandboxed,
}

pub async fn measure(scale: Scale) -> Result<Value> {
    let [external, sandboxed] = match std::env::var("PRISM_BENCH_SLEEPERS") {
        Ok(count) => {
            [count
                .parse::<u64>()
                .context("PRISM_BENCH_SLEEPERS must be a number")?; 2]
        }
        Err(_) => scale.pick([100_000, 5_000], [50, 10]),
    };
    Ok(json!({
        "external": growth(SleeperKind::External, external, scale).await?,
        "sandboxed": growth(SleeperKind::Sandboxed, sandboxed, scale).await?,
    }))
}

/// Measures memory growth per sleeping agent. Starts a new server, because reusing memory freed by
/// earlier work would hide the growth.
async fn growth(kind: SleeperKind, agents: u64, scale: Scale) -> Result<Value> {
    let method = match kind {
        SleeperKind::External => "external agents, each started and put to sleep over HTTP",
        SleeperKind::Sandboxed => {
            "sandboxed agents, each suspended while curl waited in a sleep step"
        }
    };
    eprintln!("{agents} {method}");
    let node = AgentNode::start()?;
    let settle_time = Duration::from_secs(scale.pick(5, 0));
    tokio::time::sleep(STARTUP_TRIM_WAIT).await;
    let empty = anonymous_kib(node.pid) as f64;
    // The first agents also fill buffers of a fixed size: two rings of 10,000 events, and the store's history.
    let (fillers, warm_up) = scale.pick((11_000, 12_000), (5, 10));
    add_sleepers(&node, SleeperKind::External, 0..fillers).await?;
    add_sleepers(&node, kind, fillers..warm_up).await?;
    tokio::time::sleep(settle_time).await;
    let (before, started) = (anonymous_kib(node.pid) as f64, Instant::now());
    add_sleepers(&node, kind, warm_up..warm_up + agents).await?;
    let rate = per_s(agents, started.elapsed());
    tokio::time::sleep(settle_time).await;
    let after = anonymous_kib(node.pid) as f64;
    ensure!(after > 0.0, "prismd has exited");
    Ok(json!({
        "method": method,
        "agents": agents,
        "warm_up_agents": warm_up,
        "agents_per_s": rate,
        "idempotency_keys": false,
        "anonymous_empty_mib": round(empty / 1024.0),
        "anonymous_before_mib": round(before / 1024.0),
        "anonymous_after_mib": round(after / 1024.0),
        "kib_per_agent": ratio(after - before, agents as f64),
        "kib_per_agent_with_warm_up": ratio(after - empty, (warm_up + agents) as f64),
    }))
}

async fn add_sleepers(node: &AgentNode, kind: SleeperKind, numbers: Range<u64>) -> Result<()> {
    stream::iter(numbers)
        .map(|number| add_sleeper(node, kind, format!("sleeper-{number}")))
        .buffer_unordered(CONCURRENCY)
        .try_collect()
        .await
}

async fn add_sleeper(node: &AgentNode, kind: SleeperKind, name: String) -> Result<()> {
    let sleep = json!({"name": "month", "sleep": {"for": "30d"}});
    match kind {
        SleeperKind::External => {
            node.create(&name, json!({"external": true})).await?;
            put_to_sleep(&node.client, &name).await
        }
        SleeperKind::Sandboxed => {
            let script = format!(
                "exec curl -fsS --unix-socket \"$PRISM_AGENT_SOCKET\" -d '{sleep}' localhost/v1/step"
            );
            let spec = json!({"command": ["/bin/sh", "-c", script], "idle_after": "100ms", "resources": {"memory": "32Mi"}});
            node.create(&name, spec).await?;
            node.wait_without_process(&name, "WAITING").await
        }
    }
}

/// Starts an external agent and begins a 30-day sleep.
async fn put_to_sleep(client: &Client, name: &str) -> Result<()> {
    let run = client
        .request(routes::AgentStart.at(name).any_json(&json!({})))
        .await?;
    let sleep = json!({"name": "month", "sleep": {"for": "30d"}, "wait": false});
    let request = routes::AgentStep.at(name).query("fence", &run["fence"]);
    let step = client.request(request.any_json(&sleep)).await?;
    ensure!(
        step["state"] == "WAITING",
        "agent {name} is not sleeping: {step}"
    );
    Ok(())
}
