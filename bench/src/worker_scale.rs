//! `worker-scale`: the server-side cost of idle workers, the concurrent join rate, and no-op task throughput by worker count.
//!
//! The server is a separate `prismd`. Workers are simulated in this process, with real joins, mutual TLS sessions and heartbeats.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use prism_api::routes;
use serde_json::{Map, Value, json};

use crate::Scale;
use crate::plane::Plane;
use crate::procs::{self, CpuMeter, raise_open_file_limit};
use crate::servers::Server;
use crate::simulated_workers::{HEARTBEAT, JOIN_CONCURRENCY, SimulatedWorkers, wait_for_workers};
use crate::stats::{block_on, median, per_s, round};

/// Total concurrency slots, divided among the workers so that only the worker count varies.
const TOTAL_SLOTS: u32 = 2048;
/// Number of workers that join concurrently with one token.
const CONCURRENT_JOINS: usize = 100;
/// Number of latency samples for the node list.
const LIST_SAMPLES: usize = 20;

pub fn run(scale: Scale) -> Result<Value> {
    let mut metrics = Map::new();
    tasks(scale, &mut metrics)?;
    let sizes = scale.pick(vec![100, 1_000, 2_500, 5_000], vec![10, 20, 30]);
    block_on(measure_sessions(scale, sizes, &mut metrics))?;
    metrics.insert("quick".to_owned(), json!(scale.quick));
    Ok(Value::Object(metrics))
}

/// Measures task throughput at several worker counts.
fn tasks(scale: Scale, metrics: &mut Map<String, Value>) -> Result<()> {
    let tasks = scale.pick(100_000, 1_000);
    for workers in [1, 8, 64] {
        let rate = block_on(measure(workers, tasks))?;
        eprintln!("{workers} workers: {rate:.0} tasks/s");
        metrics.insert(format!("tasks_per_s_{workers}"), json!(rate));
    }
    Ok(())
}

async fn measure(workers: u32, tasks: u32) -> Result<f64> {
    let dir = tempfile::tempdir()?;
    let plane = Plane::start(dir.path(), workers, TOTAL_SLOTS / workers).await?;
    let took = plane.run_job(tasks).await?;
    plane.print_stats();
    plane.stop().await;
    Ok(per_s(u64::from(tasks), took))
}

/// Measures the cost of increasing numbers of worker sessions.
async fn measure_sessions(
    scale: Scale,
    sizes: Vec<usize>,
    metrics: &mut Map<String, Value>,
) -> Result<()> {
    raise_open_file_limit()?;
    let dir = tempfile::tempdir()?;
    let mut server = Server::bootstrap(&dir.path().join("server")).await?;
    tokio::time::sleep(procs::STARTUP_TRIM_WAIT).await;
    let empty_kib = procs::anonymous_kib(server.pid);
    let mut workers = SimulatedWorkers::new(&server).await?;
    let mut curve = Vec::new();
    let idle_time = scale.pick(Duration::from_secs(20), Duration::from_secs(2));
    for size in sizes {
        if workers.tasks.is_empty() {
            let (start, count) = (Instant::now(), size.min(CONCURRENT_JOINS));
            let took = workers.grow(count, CONCURRENT_JOINS).await?;
            wait_for_workers(&server, count).await?;
            let all = start.elapsed();
            metrics.insert("joined_at_once".to_owned(), json!(count));
            metrics.insert("join_s".to_owned(), json!(round(took.as_secs_f64())));
            // Includes the time until the server reports all workers as healthy.
            metrics.insert("join_100_s".to_owned(), json!(round(all.as_secs_f64())));
        }
        workers.grow(size, JOIN_CONCURRENCY).await?;
        wait_for_workers(&server, size).await?;
        let point = measure_idle_cost(&server, size, empty_kib, idle_time).await?;
        eprintln!("{point}");
        curve.push(point);
    }
    let last = curve.last().cloned().unwrap_or_default();
    for key in [
        "workers",
        "heartbeat_cpu_percent",
        "node_ls_ms",
        "node_ls_all_ms",
        "kib_per_worker",
    ] {
        metrics.insert(key.to_owned(), last[key].clone());
    }
    metrics.insert("curve".to_owned(), json!(curve));
    drop(workers);
    server.stop()
}

/// Measures the server's steady-state cost of `size` idle workers.
async fn measure_idle_cost(
    server: &Server,
    size: usize,
    empty_kib: u64,
    idle_time: Duration,
) -> Result<Value> {
    // Let the work caused by the joins finish first.
    tokio::time::sleep(HEARTBEAT * 2).await;
    let meters = [server.pid, std::process::id()].map(CpuMeter::start);
    tokio::time::sleep(idle_time).await;
    let [cpu, own_cpu] = meters.map(|meter| meter.percent());
    let growth_kib = procs::anonymous_kib(server.pid).saturating_sub(empty_kib);
    let (mut first, mut all) = (Vec::new(), Vec::new());
    for _ in 0..LIST_SAMPLES {
        let start = Instant::now();
        // The same request as `prismctl node ls`.
        server.client.call(routes::NodeList).await?;
        first.push(start.elapsed());
        let start = Instant::now();
        let nodes = server.client.list(routes::NodeList).await?;
        all.push(start.elapsed());
        ensure!(
            nodes.len() > size,
            "{} of {size} workers are listed",
            nodes.len()
        );
    }
    let ms = |times: Vec<Duration>| round(median(times).as_secs_f64() * 1000.0);
    Ok(json!({
        "workers": size,
        "heartbeat_cpu_percent": cpu,
        // The total for the simulated workers, excluding the server.
        "played_cpu_percent": own_cpu,
        "node_ls_ms": ms(first),
        "node_ls_all_ms": ms(all),
        "kib_per_worker": round(growth_kib as f64 / size as f64),
    }))
}
