//! Runs the real jobs and agents that the rest of the state is copied from.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use prism_api::routes;
use prism_client::Client;
use serde_json::{Value, json};

use super::StateSize;
use crate::servers::PROCESS_TIMEOUT;

/// Jobs that run. The first has a label that no other job has, and is not copied. The second fails.
pub const JOB_SAMPLES: u64 = 10;
const TEAMS: u64 = 4;
const CONCURRENCY: usize = 16;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub async fn create(client: &Client, population: StateSize) -> Result<()> {
    let unlimited = json!({"keep_jobs": "none", "keep_size": "none"});
    let retention = routes::NamespaceRetention.at("default");
    client.request(retention.any_json(&unlimited)).await?;
    for number in 0..JOB_SAMPLES {
        run_job(client, number).await?;
    }
    stream::iter(0..population.samples)
        .map(|number| run_until_asleep(client, number))
        .buffer_unordered(CONCURRENCY)
        .try_collect()
        .await
}

fn team(number: u64) -> String {
    format!("t{}", number % TEAMS)
}

async fn run_job(client: &Client, number: u64) -> Result<()> {
    let labels = match number {
        0 => json!({"rare": "yes"}),
        _ => json!({"team": team(number)}),
    };
    let spec = json!({
        "job": format!("report-{number}"), "labels": labels, "retries": 0,
        "command": [if number == 1 { "/bin/false" } else { "/bin/true" }],
        "resources": {"cpu": "10m", "memory": "16Mi"},
    });
    let id = client.call(routes::JobSubmit.any_json(&spec)).await?.id;
    let request = routes::JobGet.at(id.to_string()).waiting(PROCESS_TIMEOUT);
    let view = client.call(request).await?;
    ensure!(view.status.is_final(), "job {id} did not finish: {view:?}");
    Ok(())
}

/// The spec of an agent that runs `sleeper.pl`.
pub fn agent_spec(name: &str, idle_after: &str) -> Value {
    json!({
        "agent": name, "command": ["/usr/bin/perl", "-e", include_str!("sleeper.pl")],
        "idle_after": idle_after,
        // This reservation limits how many of the woken agents compete with the servers for CPU.
        "resources": {"memory": "1Gi"},
    })
}

async fn run_until_asleep(client: &Client, number: u64) -> Result<()> {
    let name = StateSize::agent_name(number);
    let mut spec = agent_spec(&name, "100ms");
    spec["labels"] = json!({"team": team(number)});
    client
        .request(routes::AgentPut.at(&name).any_json(&spec))
        .await?;
    let began = Instant::now();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let agent = client.request(routes::AgentGet.at(&name)).await?;
        if agent["state"] == "WAITING" && agent["instance"].is_null() {
            return Ok(());
        }
        ensure!(
            began.elapsed() < PROCESS_TIMEOUT,
            "agent {name} did not fall asleep: {agent}"
        );
    }
}
