//! `pools`: time until a provider is asked for a machine, and the CPU cost of idle pools and clusters.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use prism_api::routes;
use serde_json::{Value, json};

use crate::Scale;
use crate::servers::{PROCESS_TIMEOUT, Server, token_of};
use crate::stats::{block_on, percentile_ms, round};

const IDLE_COUNT: usize = 10;
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Records a `create` call in the file `$1`, and starts nothing.
const PROVIDER: &str = r#"read -r request
case $request in
*'"action":"create"'*) : > "$1"; echo '{"refused": "benchmark"}' ;;
*) echo '{"machines": []}' ;;
esac"#;

pub fn run(scale: Scale) -> Result<Value> {
    let directory = tempfile::tempdir()?;
    fs::write(directory.path().join("provider.sh"), PROVIDER)?;
    block_on(measure(directory.path(), scale))
}

async fn measure(directory: &Path, scale: Scale) -> Result<Value> {
    let mut empty = Server::bootstrap(&directory.join("empty")).await?;
    let mut home = Server::bootstrap(&directory.join("home")).await?;
    let mut remote = Server::bootstrap(&directory.join("remote")).await?;
    let token = token_of(&directory.join("remote")).context("prismd wrote no token")?;
    for n in 0..IDLE_COUNT {
        apply_pool(&home, &format!("idle-{n}"), directory).await?;
        let body = json!({"url": remote.api, "token": token});
        let request = routes::RemoteClusterPut.at(format!("site-{n}"));
        home.client.request(request.any_json(&body)).await?;
    }
    tokio::time::sleep(Duration::from_secs(scale.pick(10, 1))).await;
    // Both servers are measured over the same period, in which each pool is listed once.
    let period = Duration::from_secs(scale.pick(600, 1));
    let (without, with) = tokio::join!(cpu_percent(&empty, period), cpu_percent(&home, period));
    let (without, with) = (without?, with?);
    let clusters = routes::RemoteClusterList;
    let clusters = home.client.request(clusters).await?;
    ensure!(clusters["missing"] == json!([]), "unreachable: {clusters}");
    let mut delays = Vec::new();
    for n in 0..scale.pick(20, 2) {
        delays.push(request_delay(&home, &format!("busy-{n}"), directory).await?);
    }
    for server in [&mut home, &mut remote, &mut empty] {
        server.stop()?;
    }
    Ok(json!({
        "request_p50_ms": percentile_ms(&mut delays, 0.5),
        "request_max_ms": percentile_ms(&mut delays, 1.0),
        "empty_cpu_percent": round(without),
        "idle_cpu_percent": round(with),
        "added_cpu_percent": round(with - without),
        "seconds": period.as_secs(),
        "quick": scale.quick,
    }))
}

async fn apply_pool(server: &Server, name: &str, directory: &Path) -> Result<()> {
    let spec = json!({
        "pool": name,
        "provider": "command",
        "machine": {"cpu": 1, "memory": "1Gi"},
        "labels": {"source": name},
        "max": 1,
        "command": {"run": ["sh", directory.join("provider.sh"), directory.join(name)]},
    });
    let request = routes::PoolApply.at(name).any_json(&spec);
    server.client.request(request).await?;
    Ok(())
}

/// From sending a job until the provider's program has read its `create` request.
async fn request_delay(server: &Server, pool: &str, directory: &Path) -> Result<Duration> {
    apply_pool(server, pool, directory).await?;
    let job = json!({
        "job": pool,
        "command": ["true"],
        "constraints": {"source": pool},
        "pools": [pool],
    });
    let start = Instant::now();
    let request = routes::JobSubmit.any_json(&job);
    server.client.request(request).await?;
    while !directory.join(pool).exists() {
        ensure!(
            start.elapsed() < PROCESS_TIMEOUT,
            "pool {pool} requested no machine"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(start.elapsed())
}

/// Includes the provider programs that the server has waited for.
async fn cpu_percent(server: &Server, period: Duration) -> Result<f64> {
    let ticks = || -> Result<u64> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", server.pid))?;
        let (_, fields) = stat.rsplit_once(") ").context("unreadable /proc stat")?;
        let times = fields.split(' ').skip(11).take(4);
        times.map(|time| Ok(time.parse::<u64>()?)).sum()
    };
    let before = ticks()?;
    tokio::time::sleep(period).await;
    let seconds = (ticks()? - before) as f64 / rustix::param::clock_ticks_per_second() as f64;
    Ok(100.0 * seconds / period.as_secs_f64())
}
