//! `large-state`: three servers that hold a million sleeping agents and a million finished jobs.
//!
//! Running two million programs would take hours. One server therefore runs real [samples] and is
//! stopped. The benchmark then adds [copies] to its store, restarts it, and lets two servers join.
//! A cluster of a tenth of the size is built first, to compare the leader's memory.

mod cluster;
mod copies;
mod lists;
mod messages;
mod samples;
mod stopped_store;
mod takeover;

use std::time::Instant;

use anyhow::{Result, anyhow, ensure};
use serde_json::{Value, json};

use crate::Scale;
use crate::stats::{block_on, ratio, round};
use cluster::LargeCluster;

/// The full cluster has this many times the records of the one that it is compared with.
const GROWTH: u64 = 10;
/// The samples of the smaller cluster. More would only make the run longer.
const SMALL_SAMPLES_MAX: u64 = 500;

/// The size of a cluster's state.
#[derive(Clone, Copy, Debug)]
struct StateSize {
    /// The number of agents, and also of jobs.
    records: u64,
    /// The agents that really ran. Every other agent shares the saved directory of one of them.
    samples: u64,
}

impl StateSize {
    fn agent_name(number: u64) -> String {
        format!("user-{number:07}")
    }

    /// The sample that an agent copies. Evenly spaced agents have different ones.
    fn sample_of(self, number: u64) -> u64 {
        (number + number / self.samples) % self.samples
    }

    /// The numbers of `count` evenly spaced agents.
    fn spread(self, count: u64) -> impl Iterator<Item = u64> {
        (0..count).map(move |n| n * self.records / count)
    }
}

/// Collects figures, and prints each at once so that it survives a later failure.
struct PhaseReport {
    began: Instant,
    metrics: Value,
    failed: Vec<&'static str>,
}

impl PhaseReport {
    fn record(&mut self, phase: &'static str, result: Result<Value>) {
        let seconds = self.began.elapsed().as_secs();
        match result {
            Ok(figures) => {
                eprintln!("[{seconds:>4} s] {phase}: {figures}");
                self.metrics[phase] = figures;
            }
            Err(error) => {
                eprintln!("[{seconds:>4} s] {phase} failed: {error:#}");
                self.failed.push(phase);
            }
        }
    }
}

pub fn run(scale: Scale) -> Result<Value> {
    let records = scale.records.unwrap_or(scale.pick(1_000_000, 400));
    let samples = scale.samples.unwrap_or(scale.pick(10_000, 4).min(records));
    let woken = scale.woken.unwrap_or(scale.pick(10_000, 20));
    ensure!(
        records >= 100 && (1..=records).contains(&samples) && (1..=records).contains(&woken),
        "--records must be at least 100, and --samples and --woken between 1 and --records"
    );
    let full = StateSize { records, samples };
    let small = StateSize {
        records: records / GROWTH,
        samples: (samples.div_ceil(GROWTH))
            .min(SMALL_SAMPLES_MAX)
            .min(records / GROWTH),
    };
    let mut report = PhaseReport {
        began: Instant::now(),
        metrics: json!({"quick": scale.quick}),
        failed: Vec::new(),
    };
    block_on(async {
        report.record("small", measure_small(small).await);
        match LargeCluster::build(full).await {
            Ok((mut cluster, figures)) => {
                report.record("state", Ok(figures));
                measure_full(&mut cluster, woken, &mut report).await;
            }
            Err(error) => report.record("state", Err(error)),
        }
        Ok(())
    })?;
    report.metrics["total_s"] = json!(round(report.began.elapsed().as_secs_f64()));
    ensure!(
        report.failed.is_empty(),
        "these phases failed: {}; the others measured {}",
        report.failed.join(", "),
        report.metrics
    );
    Ok(report.metrics)
}

/// Measures memory after the same requests as in the full cluster.
async fn measure_small(population: StateSize) -> Result<Value> {
    let (cluster, mut figures) = LargeCluster::build(population).await?;
    let disk = figures["all_servers_disk_mib"].as_u64().unwrap_or(0);
    eprintln!("the full cluster needs up to {} MiB of disk", disk * GROWTH);
    figures["slowest_list_ms"] = lists::measure(&cluster).await?["slowest_ms"].take();
    messages::compare_latency(&cluster).await?;
    figures["memory"] = cluster.memory().await?;
    Ok(figures)
}

async fn measure_full(cluster: &mut LargeCluster, woken: u64, report: &mut PhaseReport) {
    report.record("lists", lists::measure(cluster).await);
    report.record("message", messages::compare_latency(cluster).await);
    let small = report.metrics["small"]["memory"]["leader_mib"].as_f64();
    let memory = cluster.memory().await.map(|mut memory| {
        let both = memory["leader_mib"].as_f64().zip(small);
        memory["ratio_to_small"] = json!(both.and_then(|(full, small)| ratio(full, small)));
        memory
    });
    report.record("memory", memory);
    report.record("failover", takeover::measure(cluster).await);
    if let Some(killed @ 1..) = report.metrics["failover"]["killed_agents"].as_u64() {
        let error = anyhow!("a failover killed {killed} running agents");
        report.record("failover", Err(error));
    }
    report.record("wake", messages::wake(cluster, woken).await);
    report.record("memory_after_wake", cluster.memory().await);
}
