//! `forks`: the time and space that forks of an agent with many files take before they run.
//!
//! The forks start after the first of two turns, and are created one after another on three servers. One fork then
//! runs, and must have the files of the first turn.

mod cluster;
mod written;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use prism_api::agent::ForkBody;
use prism_api::routes;
use prism_client::Client;
use serde_json::{Value, json};

use crate::Scale;
use crate::servers::{PROCESS_TIMEOUT, START_TIMEOUT};
use crate::stats::{block_on, percentile_ms, round};
use cluster::ForkCluster;

const ORIGINAL: &str = "original";
/// Matches `FILE_BYTES` in `files_agent.py`.
const FILES_PER_MIB: u64 = 8;
const TARGET_TIME: Duration = Duration::from_secs(2);
const TARGET_MIB: f64 = 10.0;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub fn run(scale: Scale) -> Result<Value> {
    let (forks, files_mib): (u32, u64) = scale.pick((100, 200), (5, 2));
    block_on(async {
        let cluster = ForkCluster::start().await?;
        let client = cluster.leader_client().await?;
        eprintln!("saving {files_mib} MiB of files");
        let expected = prepare_original(&client, files_mib * FILES_PER_MIB).await?;
        let before = cluster.settled_footprint().await?;
        eprintln!("creating {forks} forks");
        let mut times = create_forks(&client, forks).await?;
        let took: Duration = times.iter().sum();
        let at_once = cluster.footprint()?.growth_mib(&before);
        // Followers and the database write later than the leader's log.
        let settled = cluster.settled_footprint().await?.growth_mib(&before);
        let (memory_mib, disk_mib) = (at_once.0.max(settled.0), at_once.1.max(settled.1));
        let began = Instant::now();
        let found = write(&client, "fork-0", 0).await?;
        let first_turn = began.elapsed();
        ensure!(found == expected, "the fork has other files than turn 1");
        Ok(json!({
            "quick": scale.quick,
            "forks": forks,
            "files_mib": files_mib,
            "total_s": round(took.as_secs_f64()),
            "p50_ms": percentile_ms(&mut times, 0.5),
            "memory_mib": round(memory_mib),
            "disk_mib": round(disk_mib),
            "first_turn_s": round(first_turn.as_secs_f64()),
            "meets_target": took < TARGET_TIME && memory_mib + disk_mib < TARGET_MIB,
        }))
    })
}

/// Returns the digest of the files after turn 1, once the agent has no process.
async fn prepare_original(client: &Client, files: u64) -> Result<Value> {
    let spec = json!({
        "agent": ORIGINAL, "command": ["/usr/bin/python3", "-c", include_str!("files_agent.py")],
        "idle_after": "1s", "keep_warm": "0s", "resources": {"memory": "1Gi"},
    });
    let create = routes::AgentPut.at(ORIGINAL).any_json(&spec);
    client.request(create).await?;
    let first = write(client, ORIGINAL, files).await?;
    let second = write(client, ORIGINAL, 1).await?;
    ensure!(first != second, "turn 2 changed no file");
    let began = Instant::now();
    loop {
        let agent = client.call(routes::AgentGet.at(ORIGINAL)).await?;
        if agent.instance.is_none() {
            return Ok(first);
        }
        ensure!(
            began.elapsed() < PROCESS_TIMEOUT,
            "the original did not fall asleep: {agent:?}"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn create_forks(client: &Client, count: u32) -> Result<Vec<Duration>> {
    let mut times = Vec::new();
    for number in 0..count {
        let body = ForkBody {
            name: format!("fork-{number}"),
            at: Some(1),
            ..ForkBody::default()
        };
        let began = Instant::now();
        let request = routes::AgentFork.at(ORIGINAL).json(&body);
        client.request(request).await?;
        times.push(began.elapsed());
    }
    Ok(times)
}

/// Replaces the first `count` files in one turn, and returns the digest of all files.
async fn write(client: &Client, agent: &str, count: u64) -> Result<Value> {
    let body = json!({"method": "write", "body": count});
    let request = routes::AgentCallCreate.at(agent).any_json(&body);
    let mut call = client.request(request.waiting(START_TIMEOUT / 2)).await?;
    ensure!(
        call["state"] == "COMPLETED",
        "agent {agent} did not answer: {call}"
    );
    Ok(call["result"].take())
}
