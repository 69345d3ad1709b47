//! `slow-members`: latency of cluster-wide queries while some nodes are unresponsive, and the time until those nodes are
//! reported.
//!
//! The server is a separate `prismd`; workers are simulated over mutual TLS. Unresponsive workers keep their connections open but
//! stop reading and replying, like a hung machine or a network that drops all packets.

use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use prism_api::{MemberRole, routes};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use crate::Scale;
use crate::servers::Server;
use crate::simulated_workers::{JOIN_CONCURRENCY, SimulatedWorkers, wait_for_workers};
use crate::stats::{block_on, percentile_ms, round};

/// Total number of workers, including the unresponsive ones.
const WORKERS: usize = 50;
const SILENT: usize = 5;
/// Delay between queries.
const QUERY_INTERVAL: Duration = Duration::from_millis(20);
/// The node and image lists are queried once per this many resource queries.
const LIST_QUERY_EVERY: usize = 5;
/// Time limit for the unresponsive workers to be reported as missing.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(60);

pub fn run(scale: Scale) -> Result<Value> {
    block_on(measure(scale))
}

async fn measure(scale: Scale) -> Result<Value> {
    let dir = tempfile::tempdir()?;
    let mut server = Server::bootstrap(&dir.path().join("server")).await?;
    let mut healthy = SimulatedWorkers::new(&server).await?;
    healthy.grow(WORKERS - SILENT, JOIN_CONCURRENCY).await?;
    let token = server.join_token(10, MemberRole::Worker).await?;
    let silent = FreezableWorkers::start(server.cluster_address.clone(), token)?;
    wait_for_workers(&server, WORKERS).await?;

    let mut before = Latencies::default();
    let begin = Instant::now();
    while begin.elapsed() < scale.pick(Duration::from_secs(10), Duration::from_secs(1)) {
        let reported = before.sample(&server).await?;
        ensure!(
            reported.is_empty(),
            "{reported:?} are missing before any is"
        );
    }

    let stopped = silent.freeze()?;
    let (begin, mut during, mut reported_after) = (Instant::now(), Latencies::default(), None);
    // Continue after they are reported, to cover the closing of their connections after 15 s of silence.
    let extra_time = scale.pick(Duration::from_secs(30), Duration::from_secs(3));
    while reported_after.is_none_or(|at| begin.elapsed() < at + extra_time) {
        let reported = during.sample(&server).await?;
        ensure!(
            reported.iter().all(|name| is_silent(name)),
            "{reported:?} are missing"
        );
        if reported.len() == SILENT && reported_after.is_none() {
            reported_after = Some(begin.elapsed());
        }
        ensure!(
            reported_after.is_some() || begin.elapsed() < DETECTION_TIMEOUT,
            "only {reported:?} are missing"
        );
    }
    let missing = during.sample(&server).await?;
    let metrics = json!({
        "workers": WORKERS,
        "silent": SILENT,
        "missing": missing.len(),
        "named_s": reported_after.map(|at| round(at.as_secs_f64())),
        "asked": during.resources.len(),
        "p99_ms": percentile_ms(&mut during.resources, 0.99),
        "max_ms": percentile_ms(&mut during.resources, 1.0),
        "before_p99_ms": percentile_ms(&mut before.resources, 0.99),
        "node_ls_p99_ms": percentile_ms(&mut during.nodes, 0.99),
        "image_ls_p99_ms": percentile_ms(&mut during.images, 0.99),
        "quick": scale.quick,
    });
    stopped.stop()?;
    drop(healthy);
    server.stop()?;
    Ok(metrics)
}

fn is_silent(name: &str) -> bool {
    let number = name.strip_prefix('w').and_then(|n| n.parse().ok());
    number.is_some_and(|n: usize| n >= WORKERS)
}

/// Latency samples for each endpoint.
#[derive(Default)]
struct Latencies {
    /// `GET /cluster/resources`, which reports on all nodes without contacting them.
    resources: Vec<Duration>,
    /// `GET /nodes`, which does not contact nodes either.
    nodes: Vec<Duration>,
    /// `GET /images`, which queries every node.
    images: Vec<Duration>,
}

impl Latencies {
    /// Takes one sample, and returns the names of the nodes reported as missing.
    async fn sample(&mut self, server: &Server) -> Result<Vec<String>> {
        tokio::time::sleep(QUERY_INTERVAL).await;
        let begin = Instant::now();
        let response = server.client.call(routes::ClusterResources).await?;
        self.resources.push(begin.elapsed());
        ensure!(
            response.nodes.len() == WORKERS + 1,
            "{} nodes",
            response.nodes.len()
        );
        if self.resources.len() % LIST_QUERY_EVERY == 1 {
            let begin = Instant::now();
            server.client.call(routes::NodeList).await?;
            self.nodes.push(begin.elapsed());
            let begin = Instant::now();
            server.client.request(routes::ImageList).await?;
            self.images.push(begin.elapsed());
        }
        Ok(response.missing.into_iter().map(|n| n.name).collect())
    }
}

/// Workers on a dedicated thread, so that they can all be frozen at once.
struct FreezableWorkers {
    freeze: oneshot::Sender<()>,
    stop: mpsc::Sender<()>,
    thread: JoinHandle<Result<()>>,
}

/// Workers that have stopped responding.
struct FrozenWorkers {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<Result<()>>,
}

impl FreezableWorkers {
    fn start(address: String, token: String) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let (freeze, freeze_signal) = oneshot::channel();
        let (stop, stop_signal) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let workers = runtime.block_on(async {
                let mut workers = SimulatedWorkers::with_token(&address, &token, WORKERS)?;
                workers.grow(SILENT, JOIN_CONCURRENCY).await?;
                let _ = freeze_signal.await;
                anyhow::Ok(workers)
            })?;
            // The runtime is no longer polled, but its connections stay open.
            let _ = stop_signal.recv();
            drop(workers);
            Ok(())
        });
        Ok(Self {
            freeze,
            stop,
            thread,
        })
    }

    /// Makes the workers stop reading and replying.
    fn freeze(self) -> Result<FrozenWorkers> {
        let frozen = FrozenWorkers {
            stop: self.stop,
            thread: self.thread,
        };
        match self.freeze.send(()) {
            Ok(()) => Ok(frozen),
            Err(()) => frozen
                .stop()
                .and(Err(anyhow::anyhow!("they were gone before"))),
        }
    }
}

impl FrozenWorkers {
    fn stop(self) -> Result<()> {
        drop(self.stop);
        let ended = self.thread.join();
        ended.ok().context("a played worker panicked")?
    }
}
