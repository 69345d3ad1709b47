//! Starts and removes workloads over HTTP.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use prism_client::{ApplyOptions, Client};
use prism_types::Reason;
use serde_json::{Value, json};

/// The program that every side of a comparison runs.
pub const COMMAND: [&str; 2] = ["/bin/sleep", "3600"];
const START_TIMEOUT: Duration = Duration::from_secs(30);
const REMOVE_TIMEOUT: Duration = Duration::from_secs(300);

/// A `process` workload with the default settings.
pub fn spec(name: &str) -> Value {
    json!({"workload": name, "command": COMMAND})
}

/// Creates a workload with one replica. Returns the time until the server reports that replica as running.
pub async fn start(client: &Client, name: &str, spec: &Value) -> Result<Duration> {
    let workloads = client.workloads();
    let began = Instant::now();
    let applied = workloads.apply(name, spec, ApplyOptions::default()).await?;
    ensure!(applied.created, "workload {name} already exists");
    let mut view = applied.workload;
    while view.ready == 0 {
        ensure!(
            began.elapsed() < START_TIMEOUT,
            "workload {name} is {} after {START_TIMEOUT:?}: {}",
            view.status,
            view.message.unwrap_or_default()
        );
        view = workloads.next_change(&view, START_TIMEOUT).await?;
    }
    Ok(began.elapsed())
}

/// Deletes a workload and waits until it is gone.
pub async fn remove(client: &Client, name: &str) -> Result<()> {
    let began = Instant::now();
    let mut view = client.workloads().delete(name, false).await?;
    while began.elapsed() < REMOVE_TIMEOUT {
        tokio::time::sleep(poll_interval(view.instances_total)).await;
        view = match client.workloads().get(name).await {
            Err(error) if error.reason() == Some(Reason::NotFound) => return Ok(()),
            other => other?,
        };
    }
    bail!(
        "workload {name} still has {} instances {REMOVE_TIMEOUT:?} after its deletion",
        view.instances_total
    )
}

/// A status request reads every instance, so this keeps the load of polling the same at each size.
pub fn poll_interval(instances: u32) -> Duration {
    Duration::from_micros(20) * instances.max(250)
}
