//! Kills the leader while an agent runs on each server, and checks that those processes survive.

use std::time::{Duration, Instant};

use anyhow::Result;
use prism_api::routes;
use prism_client::Client;
use prism_types::LEASE;
use serde_json::{Value, json};

use super::cluster::{LargeCluster, NODE_NAMES};
use super::messages::{send_call, wait_for_answer};
use super::samples::agent_spec;
use crate::failover::measure_failover;
use crate::servers::PROCESS_TIMEOUT;
use crate::stats::percentile_ms;

const RUNS: u32 = 3;

pub async fn measure(cluster: &mut LargeCluster) -> Result<Value> {
    let client = cluster.leader_client().await?;
    for node in NODE_NAMES {
        let mut spec = agent_spec(node, "1h");
        spec["constraints"] = json!({"node.name": node});
        let create = routes::AgentPut.at(node).any_json(&spec);
        client.request(create).await?;
    }
    let before = fences(&client).await?;
    let (mut writes, mut restarts, mut last_kill) = (Vec::new(), Vec::new(), Instant::now());
    for run in 1..=RUNS {
        last_kill = Instant::now();
        let times = measure_failover(&mut cluster.servers, run).await?;
        eprintln!("failover {run}: {times:?}");
        writes.push(times.next_write);
        restarts.push(times.restart);
    }
    // A process whose lease was not renewed keeps running until the lease ends.
    let lease_end = last_kill + Duration::from_millis(LEASE.0) + Duration::from_secs(1);
    tokio::time::sleep_until(lease_end.into()).await;
    let after = fences(&cluster.leader_client().await?).await?;
    let killed = before.iter().zip(&after).filter(|(old, new)| old != new);
    Ok(json!({
        "runs": RUNS,
        "median_ms": percentile_ms(&mut writes, 0.5),
        "max_ms": percentile_ms(&mut writes, 1.0),
        "running_agents": before.len(),
        "killed_agents": killed.count(),
        "restart_median_ms": percentile_ms(&mut restarts, 0.5),
        "restart_max_ms": percentile_ms(&mut restarts, 1.0),
    }))
}

/// Asks each running agent for its fence, which rises with every new process.
async fn fences(client: &Client) -> Result<Vec<Value>> {
    let mut fences = Vec::new();
    for agent in NODE_NAMES {
        let call = send_call(client, agent).await?;
        let deadline = Instant::now() + PROCESS_TIMEOUT;
        fences.push(wait_for_answer(client, agent, &call, deadline).await?["fence"].take());
    }
    Ok(fences)
}
