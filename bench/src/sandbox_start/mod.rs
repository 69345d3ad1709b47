//! `sandbox-start`: time from the HTTP request that creates a sandbox to the first output byte of its first command.
//!
//! `released` compares this build with an earlier release. Without that release's binaries it is `null`, with a reason under `skipped`.

mod released;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::stream::{StreamExt, iter};
use prism_api::routes;
use prism_client::Client;
use prism_types::InstanceState;
use serde_json::{Value, json};

use crate::Scale;
use crate::fleet;
use crate::node::{BenchNode, ample_capacity, first_output, small_sandbox};
use crate::stats::{block_on, percentile_ms};

/// The numbers of already running sandboxes at which start latency is measured.
const BACKGROUND_COUNTS: [usize; 3] = [100, 1_000, 10_000];
/// Time limit for starting the background sandboxes.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Concurrency levels. The first and last are also reported as top-level metrics.
const CONCURRENCY_LEVELS: [usize; 3] = [1, 10, 50];

pub fn run(scale: Scale) -> Result<Value> {
    block_on(async {
        let mut metrics = json!({"quick": scale.quick});
        // First, because the kernel is busy for a long time after 10,000 sandboxes are removed.
        released::add_metrics(&mut metrics, scale).await?;
        let node = BenchNode::start(Some(ample_capacity())).await?;
        let measured = measure(&node.client, scale, &mut metrics).await;
        node.stop().await;
        measured.map(|()| metrics)
    })
}

async fn measure(client: &Client, scale: Scale, metrics: &mut Value) -> Result<()> {
    // Warm up, to exclude the one-time costs of a node's first sandbox.
    for _ in 0..scale.pick(5, 1) {
        first_byte(client).await?;
    }
    let mut curve = Vec::new();
    for concurrency in CONCURRENCY_LEVELS {
        let samples = scale.pick(100, 4).max(concurrency * scale.pick(6, 1));
        let mut times = sample(client, samples, concurrency).await?;
        let (p50, p99) = (
            percentile_ms(&mut times, 0.5),
            percentile_ms(&mut times, 0.99),
        );
        eprintln!("{concurrency} at once: p50 {p50} ms, p99 {p99} ms of {samples}");
        if concurrency != CONCURRENCY_LEVELS[1] {
            metrics[format!("p50_ms_{concurrency}")] = json!(p50);
            metrics[format!("p99_ms_{concurrency}")] = json!(p99);
        }
        curve.push(json!({"alive": 0, "at_once": concurrency, "samples": samples, "p50_ms": p50, "p99_ms": p99}));
    }
    let mut alive = Vec::new();
    for size in scale.pick(BACKGROUND_COUNTS, [2, 4, 8]) {
        let (more, problem) = fleet::create_many(client, size - alive.len(), START_TIMEOUT).await;
        alive.extend(more);
        if let Some(problem) = problem {
            eprintln!("not all of {size} came up: {problem:#}");
        }
        let samples = scale.pick(100, 4);
        let mut times = sample(client, samples, 1).await?;
        let (p50, p99) = (
            percentile_ms(&mut times, 0.5),
            percentile_ms(&mut times, 0.99),
        );
        eprintln!(
            "beside {} alive: p50 {p50} ms, p99 {p99} ms of {samples}",
            alive.len()
        );
        curve.push(json!({"alive": alive.len(), "at_once": 1, "samples": samples, "p50_ms": p50, "p99_ms": p99}));
    }
    fleet::delete_all(client, &alive).await?;
    metrics["curve"] = json!(curve);
    Ok(())
}

/// Samples start latency in consecutive batches of `concurrency` sandboxes.
async fn sample(client: &Client, samples: usize, concurrency: usize) -> Result<Vec<Duration>> {
    let mut times = Vec::with_capacity(samples);
    while times.len() < samples {
        let round: Vec<Result<(Duration, String)>> = iter(0..concurrency)
            .map(|_| start_one(client))
            .buffer_unordered(concurrency)
            .collect()
            .await;
        for result in round {
            let (time, id) = result?;
            client.call(routes::SandboxDelete.at(&id)).await?;
            times.push(time);
        }
    }
    Ok(times)
}

async fn first_byte(client: &Client) -> Result<Duration> {
    let (time, id) = start_one(client).await?;
    client.call(routes::SandboxDelete.at(&id)).await?;
    Ok(time)
}

/// Creates a sandbox and runs a command in it. Returns the time to the first output byte, and the sandbox ID.
async fn start_one(client: &Client) -> Result<(Duration, String)> {
    let start = Instant::now();
    let sandbox = client
        .call(crate::node::create_sandbox(&small_sandbox()))
        .await?;
    ensure!(
        sandbox.status == InstanceState::Running,
        "a sandbox is {}: {}",
        sandbox.status,
        sandbox.message.unwrap_or_default()
    );
    let id = sandbox.id.to_string();
    first_output(client, &id, &["/bin/echo", "hello"]).await?;
    Ok((start.elapsed(), id))
}
