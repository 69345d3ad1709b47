//! Starts and removes workloads over HTTP.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use prism_api::routes;
use prism_client::Client;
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
    let began = Instant::now();
    let applied = client
        .call(routes::WorkloadApply.at(name).any_json(spec))
        .await?;
    ensure!(applied.created, "workload {name} already exists");
    let mut view = applied.workload;
    while view.ready == 0 {
        ensure!(
            began.elapsed() < START_TIMEOUT,
            "workload {name} is {} after {START_TIMEOUT:?}: {}",
            view.status,
            view.message.unwrap_or_default()
        );
        view = client
            .call(
                routes::WorkloadGet
                    .at(view.id.to_string())
                    .waiting(START_TIMEOUT)
                    .query("changed_since", &view.change_token),
            )
            .await?;
    }
    Ok(began.elapsed())
}

/// Deletes a workload and waits until it is gone.
pub async fn remove(client: &Client, name: &str) -> Result<()> {
    let began = Instant::now();
    let mut view = client.call(routes::WorkloadDelete.at(name)).await?;
    while began.elapsed() < REMOVE_TIMEOUT {
        tokio::time::sleep(poll_interval(view.instances_total)).await;
        view = match client.call(routes::WorkloadGet.at(name)).await {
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
