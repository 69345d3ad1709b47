//! `failover`: repeatedly kills the leader of three servers under load. Measures the time until writes succeed again, and checks
//! for lost or duplicated acknowledged writes.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use prism_api::routes;
use prism_client::Client;
use serde_json::{Value, json};

use crate::Scale;
use crate::servers::Server;
use crate::stats::{block_on, median, percentile_ms, round};

const SERVERS: usize = 3;
/// Number of clients that submit jobs continuously.
const WRITERS: usize = 4;
/// Delay between a writer's jobs. Keeps the leader loaded without producing too many results to retain.
const SUBMIT_INTERVAL: Duration = Duration::from_millis(50);
/// Time limit for writes to succeed again, and for a server to rejoin.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The IDs of acknowledged jobs, by idempotency key.
type Acknowledged = Arc<Mutex<BTreeMap<String, String>>>;

pub fn run(scale: Scale) -> Result<Value> {
    block_on(measure(scale.pick(30, 2), scale))
}

/// Kills `runs` leaders of a new cluster.
async fn measure(runs: u32, scale: Scale) -> Result<Value> {
    let dir = tempfile::tempdir()?;
    let mut servers = start_cluster(dir.path()).await?;
    let load = Load::start(&servers);
    let mut times = Vec::new();
    for run in 1..=runs {
        let took = measure_failover(&mut servers, run).await?.next_write;
        load.refresh_clients(&servers);
        times.push(took);
        if run % 10 == 0 || scale.quick {
            eprintln!(
                "{run} leaders killed, {} jobs acknowledged, median {:.0} ms",
                load.acknowledged(),
                median(times.clone()).as_secs_f64() * 1000.0
            );
        }
    }
    let acknowledged = load.stop().await;
    let (lost, duplicated) = count_lost_and_duplicated(&servers[0].client, &acknowledged).await?;
    for server in &mut servers {
        server.stop()?;
    }
    Ok(json!({
        "runs": runs,
        "median_ms": round(median(times.clone()).as_secs_f64() * 1000.0),
        "p90_ms": percentile_ms(&mut times.clone(), 0.9),
        "max_ms": percentile_ms(&mut times, 1.0),
        "acknowledged": acknowledged.len(),
        "lost": lost,
        "duplicated": duplicated,
        "quick": scale.quick,
    }))
}

async fn start_cluster(dir: &Path) -> Result<Vec<Server>> {
    let first = Server::bootstrap(&dir.join("s1")).await?;
    let mut servers = vec![first];
    for n in 2..=SERVERS {
        let other = servers[0].start_peer(&dir.join(format!("s{n}"))).await?;
        servers.push(other);
    }
    wait_until_healthy(&servers, RECOVERY_TIMEOUT).await?;
    Ok(servers)
}

/// Waits until every server is a voter and has caught up with the log.
pub async fn wait_until_healthy(servers: &[Server], timeout: Duration) -> Result<()> {
    let start = Instant::now();
    loop {
        for server in servers {
            let peers = server.peers().await;
            let is_healthy =
                |p: &&Value| p["voter"] == true && p["behind"].as_u64().is_some_and(|n| n < 64);
            if peers.iter().filter(is_healthy).count() == SERVERS {
                return Ok(());
            }
        }
        ensure!(start.elapsed() < timeout, "not all servers caught up");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits for a leader and returns its index.
pub async fn leader(servers: &[Server]) -> Result<usize> {
    let start = Instant::now();
    loop {
        for server in servers {
            let peers = server.peers().await;
            let leader_peer = peers.iter().find(|p| p["leader"] == true);
            let address = leader_peer.and_then(|p| p["address"].as_str());
            if let Some(index) = servers
                .iter()
                .position(|s| Some(&*s.cluster_address) == address)
            {
                return Ok(index);
            }
        }
        ensure!(start.elapsed() < RECOVERY_TIMEOUT, "nobody leads");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The times of one failover.
#[derive(Debug)]
pub struct FailoverTimes {
    /// From the kill until another server acknowledges a write.
    pub next_write: Duration,
    /// From starting the killed server until it is ready and has caught up.
    pub restart: Duration,
}

/// Kills the leader, and restarts it once another server has acknowledged a write.
pub async fn measure_failover(servers: &mut [Server], run: u32) -> Result<FailoverTimes> {
    let leader_index = leader(servers).await?;
    servers[leader_index].kill()?;
    let start = Instant::now();
    let others = servers
        .iter()
        .enumerate()
        .filter(|(index, _)| *index != leader_index);
    let mut others: Vec<Client> = others.map(|(_, s)| s.client.clone()).collect();
    let key = format!("failover-{run}");
    loop {
        if submit(&others[0], &key).await.is_ok() {
            break;
        }
        ensure!(start.elapsed() < RECOVERY_TIMEOUT, "nobody takes a write");
        others.rotate_left(1);
    }
    let next_write = start.elapsed();
    servers[leader_index].restart().await?;
    wait_until_healthy(servers, RECOVERY_TIMEOUT).await?;
    Ok(FailoverTimes {
        next_write,
        restart: start.elapsed() - next_write,
    })
}

/// Submits a single-task job with an idempotency key, and returns its ID.
async fn submit(client: &Client, key: &str) -> Result<String> {
    let body = json!({
        "job": "failover", "command": ["/bin/true"], "isolation": "none", "retries": 10,
        "resources": {"cpu": "10m", "memory": "4Mi"},
    });
    let job = client
        .call(routes::JobSubmit.bytes(body.to_string().into()).key(key))
        .await?;
    Ok(job.id.to_string())
}

/// Background writers that continue across leader changes.
struct Load {
    clients: Arc<Mutex<Vec<Client>>>,
    stopped: Arc<AtomicBool>,
    acknowledged: Acknowledged,
    writers: Vec<tokio::task::JoinHandle<()>>,
}

impl Load {
    fn start(servers: &[Server]) -> Self {
        let mut load = Self {
            clients: Arc::default(),
            stopped: Arc::default(),
            acknowledged: Arc::default(),
            writers: Vec::new(),
        };
        load.refresh_clients(servers);
        let numbers = Arc::new(AtomicU64::new(0));
        for _ in 0..WRITERS {
            let (clients, stopped) = (load.clients.clone(), load.stopped.clone());
            let (acknowledged, numbers) = (load.acknowledged.clone(), numbers.clone());
            let writer = async move {
                while !stopped.load(Ordering::Relaxed) {
                    let number = numbers.fetch_add(1, Ordering::Relaxed);
                    let key = format!("load-{number}");
                    if let Some(job) = write(&clients, &stopped, number, &key).await {
                        acknowledged.lock().insert(key, job);
                    }
                    tokio::time::sleep(SUBMIT_INTERVAL).await;
                }
            };
            load.writers.push(tokio::spawn(writer));
        }
        load
    }

    /// Replaces the clients after a server has restarted.
    fn refresh_clients(&self, servers: &[Server]) {
        *self.clients.lock() = servers.iter().map(|s| s.client.clone()).collect();
    }

    fn acknowledged(&self) -> usize {
        self.acknowledged.lock().len()
    }

    async fn stop(self) -> BTreeMap<String, String> {
        self.stopped.store(true, Ordering::Relaxed);
        for writer in self.writers {
            let _ = writer.await;
        }
        std::mem::take(&mut *self.acknowledged.lock())
    }
}

/// Retries a submission until a server acknowledges it. Returns `None` if the load is stopped first.
async fn write(
    clients: &Mutex<Vec<Client>>,
    stopped: &AtomicBool,
    number: u64,
    key: &str,
) -> Option<String> {
    let mut index = usize::try_from(number).unwrap_or_default();
    loop {
        let client = {
            let all = clients.lock();
            all[index % all.len()].clone()
        };
        match submit(&client, key).await {
            Ok(job) => return Some(job),
            Err(_) if stopped.load(Ordering::Relaxed) => return None,
            Err(_) => index += 1,
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Counts the acknowledged jobs that were lost, and the results that were recorded more than once.
async fn count_lost_and_duplicated(
    client: &Client,
    acknowledged: &BTreeMap<String, String>,
) -> Result<(u64, u64)> {
    let (mut lost, mut duplicated) = (0, 0);
    let start = Instant::now();
    for job in acknowledged.values() {
        loop {
            let view = match client.call(routes::JobGet.at(job)).await {
                Ok(view) => view,
                Err(_) if start.elapsed() > RECOVERY_TIMEOUT * 4 => {
                    lost += 1;
                    break;
                }
                Err(_) => {
                    tokio::time::sleep(POLL_INTERVAL).await;
                    continue;
                }
            };
            if view.status.is_final() {
                let mut lines = client.job_results(job, None, false).await?;
                let mut results = 0u64;
                while lines.next().await.context("results end early")?.is_some() {
                    results += 1;
                }
                lost += u64::from(results == 0);
                duplicated += results.saturating_sub(1);
                break;
            }
            ensure!(
                start.elapsed() < RECOVERY_TIMEOUT * 4,
                "job {job} does not end: {view:?}"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok((lost, duplicated))
}
