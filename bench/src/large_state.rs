//! Fills a cluster with finished jobs and sleeping agents, through the API.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use prism_api::routes;
use prism_client::Client;
use serde_json::json;

const CONCURRENCY: usize = 128;
const ATTEMPTS: u32 = 6;
const RETRY_DELAY: Duration = Duration::from_secs(5);
const JOB_TIMEOUT: Duration = Duration::from_secs(60);

/// Adds `count` jobs and `count` agents.
pub async fn fill(client: &Client, count: u64) -> Result<()> {
    stream::iter(1..=count)
        .map(|number| add_with_retries(client, number))
        .buffer_unordered(CONCURRENCY)
        .try_collect()
        .await
}

/// The leader can change while the host is saturated. A repeated attempt adds nothing twice.
async fn add_with_retries(client: &Client, number: u64) -> Result<()> {
    for _ in 1..ATTEMPTS {
        let Err(error) = add_job_and_agent(client, number).await else {
            return Ok(());
        };
        eprintln!("retrying record {number}: {error:#}");
        tokio::time::sleep(RETRY_DELAY).await;
    }
    add_job_and_agent(client, number).await
}

async fn add_job_and_agent(client: &Client, number: u64) -> Result<()> {
    let name = format!("stored-{number}");
    let job = crate::failover::submit(client, &name).await?;
    let spec = json!({"agent": name, "external": true});
    client
        .request(routes::AgentPut.at(&name).any_json(&spec))
        .await?;
    put_to_sleep(client, &name).await?;
    let view = client
        .call(routes::JobGet.at(&job).waiting(JOB_TIMEOUT))
        .await?;
    ensure!(view.status.is_final(), "job {job} did not finish: {view:?}");
    if number.is_multiple_of(10_000) {
        eprintln!("{number} jobs and agents stored");
    }
    Ok(())
}

/// Starts an external agent and begins a 30-day sleep.
pub async fn put_to_sleep(client: &Client, name: &str) -> Result<()> {
    let run = client
        .request(routes::AgentStart.at(name).any_json(&json!({})))
        .await?;
    let sleep = json!({"name": "month", "sleep": {"for": "30d"}, "wait": false});
    let request = routes::AgentStep.at(name).query("fence", &run["fence"]);
    let step = client.request(request.any_json(&sleep)).await?;
    ensure!(
        step["state"] == "WAITING",
        "agent {name} is not sleeping: {step}"
    );
    Ok(())
}
