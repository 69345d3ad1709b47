//! Fills a new node with replicas or sandboxes that have the same limits.
//!
//! Memory is the drop in the host's `MemAvailable`. That includes kernel memory, and needs an otherwise idle host.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::stream::{StreamExt, TryStreamExt, iter};
use prism_api::{ExecBody, routes};
use prism_client::Client;
use prism_types::Labels;
use serde_json::{Value, json};

use super::kib_each;
use crate::leaks::LeakCheck;
use crate::node::{BenchNode, exec};
use crate::stats::{median, round};
use crate::{Scale, fleet, host, workloads};

const NAME: &str = "burst";
/// A burst ends after this time, with the replicas that are running by then.
const BURST_TIMEOUT: Duration = Duration::from_secs(300);
/// It also ends if no replica has started for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// The measurements of one burst of replicas.
#[derive(Default)]
pub struct ReplicaBurst {
    /// Replicas that ran at the same time.
    pub count: u32,
    /// Memory of all of them.
    pub bytes: u64,
    pub left_over: u64,
    up: Duration,
    down: Duration,
}

impl ReplicaBurst {
    /// The median of each measurement, and the sum of the leaks.
    pub fn median(bursts: &[Self]) -> Self {
        Self {
            count: median(bursts.iter().map(|burst| burst.count).collect()),
            bytes: median(bursts.iter().map(|burst| burst.bytes).collect()),
            left_over: bursts.iter().map(|burst| burst.left_over).sum(),
            up: median(bursts.iter().map(|burst| burst.up).collect()),
            down: median(bursts.iter().map(|burst| burst.down).collect()),
        }
    }

    pub fn ms_per_replica(&self) -> f64 {
        round(self.up.as_secs_f64() * 1e3 / f64::from(self.count.max(1)))
    }

    pub fn to_json(&self) -> Value {
        json!({
            "count": self.count,
            "up_s": round(self.up.as_secs_f64()),
            "down_s": round(self.down.as_secs_f64()),
            "ms_per_replica": self.ms_per_replica(),
            "kib_per_replica": kib_each(self.bytes, self.count),
            "left_over": self.left_over,
        })
    }
}

/// The memory of all sandboxes, without a command and then with the replicas' command.
#[derive(Debug)]
pub struct SandboxBurst {
    pub idle_bytes: u64,
    pub running_bytes: u64,
    pub left_over: u64,
}

/// A workload with one replica.
pub fn replica_spec(env: &Labels) -> Value {
    let mut spec = workloads::spec(NAME);
    spec["resources"] = json!({"cpu": "1", "memory": "16Mi"});
    spec["pids"] = json!(64);
    spec["env"] = json!(env);
    spec
}

/// Warms the node up, and then starts `size` replicas and leaves them running.
pub async fn timed_burst(client: &Client, spec: &Value, size: u32) -> Result<ReplicaBurst> {
    workloads::start(client, NAME, spec).await?;
    workloads::remove(client, NAME).await?;
    let mut spec = spec.clone();
    spec["replicas"] = json!(size);
    start_replicas(client, &spec, size).await
}

/// Applies a workload with `size` replicas, waits for them and removes it.
pub async fn replicas(size: u32, env: &Labels, scale: Scale) -> Result<ReplicaBurst> {
    let mut spec = replica_spec(env);
    let (bed, leaks) = LeakCheck::start(async |bed: &BenchNode| {
        workloads::start(&bed.client, NAME, &spec).await?;
        workloads::remove(&bed.client, NAME).await
    })
    .await?;
    spec["replicas"] = json!(size);
    let measured = async {
        let available = available_memory(scale).await?;
        let mut burst = start_replicas(&bed.client, &spec, size).await?;
        burst.bytes = available.saturating_sub(available_memory(scale).await?);
        let began = Instant::now();
        workloads::remove(&bed.client, NAME).await?;
        burst.left_over = leaks.after_cleanup().await;
        burst.down = began.elapsed();
        anyhow::Ok(burst)
    }
    .await;
    let left_over = leaks.after_stop(bed).await;
    let mut burst = measured?;
    burst.left_over += left_over;
    Ok(burst)
}

async fn start_replicas(client: &Client, spec: &Value, size: u32) -> Result<ReplicaBurst> {
    let mut burst = ReplicaBurst::default();
    let began = Instant::now();
    client
        .call(routes::WorkloadApply.at(NAME).any_json(spec))
        .await?;
    while burst.count < size {
        tokio::time::sleep(workloads::poll_interval(size)).await;
        let view = client.call(routes::WorkloadGet.at(NAME)).await?;
        if view.ready > burst.count {
            (burst.count, burst.up) = (view.ready, began.elapsed());
        }
        if began.elapsed() > BURST_TIMEOUT.min(burst.up + STALL_TIMEOUT) {
            let reason = view.message.as_deref().unwrap_or("timed out");
            eprintln!("{} of {size} replicas started: {reason}", burst.count);
            break;
        }
    }
    Ok(burst)
}

/// Creates `size` sandboxes, starts the replicas' command in each and removes them.
pub async fn sandboxes(size: u32, env: &Labels, scale: Scale) -> Result<SandboxBurst> {
    let command = ExecBody {
        env: Some(env.clone()),
        ..exec(&workloads::COMMAND)
    };
    let (bed, leaks) = LeakCheck::start(fleet::warm_up).await?;
    let measured = async {
        let available = available_memory(scale).await?;
        let (ids, problem) = fleet::create_many(&bed.client, size as usize, BURST_TIMEOUT).await;
        if let Some(problem) = problem {
            return Err(problem);
        }
        ensure!(
            ids.len() == size as usize,
            "only {} of {size} sandboxes started",
            ids.len()
        );
        let idle_bytes = available.saturating_sub(available_memory(scale).await?);
        iter(&ids)
            .map(|id| start_command(&bed.client, id, &command))
            .buffer_unordered(fleet::CONCURRENCY)
            .try_collect::<()>()
            .await?;
        let running_bytes = available.saturating_sub(available_memory(scale).await?);
        fleet::delete_all(&bed.client, &ids).await?;
        anyhow::Ok((idle_bytes, running_bytes))
    }
    .await;
    let left_over = leaks.after_stop(bed).await;
    let (idle_bytes, running_bytes) = measured?;
    Ok(SandboxBurst {
        idle_bytes,
        running_bytes,
        left_over,
    })
}

async fn start_command(client: &Client, sandbox: &str, command: &ExecBody) -> Result<()> {
    let execs = client.execs(sandbox);
    let began = Instant::now();
    let mut view = execs.start(command).await?;
    while view.started.is_none() && view.exit.is_none() && began.elapsed() < STALL_TIMEOUT {
        tokio::time::sleep(Duration::from_millis(50)).await;
        view = execs.get(&view.id, None).await?;
    }
    ensure!(
        view.started.is_some() && view.exit.is_none(),
        "the command in sandbox {sandbox} is not running: {view:?}"
    );
    Ok(())
}

/// Reads `MemAvailable` once it is steady, because the kernel frees the previous burst in the background.
async fn available_memory(scale: Scale) -> Result<u64> {
    const STEADY_BYTES: u64 = 2 << 20;
    let read = || host::memory("MemAvailable:").context("cannot read /proc/meminfo");
    let mut available = read()?;
    for _ in 0..scale.pick(10, 0) {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let previous = std::mem::replace(&mut available, read()?);
        if previous.abs_diff(available) < STEADY_BYTES {
            return Ok(available);
        }
    }
    if !scale.quick {
        eprintln!("the host's available memory is still changing, so this sample is imprecise");
    }
    Ok(available)
}
