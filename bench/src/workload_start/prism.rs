//! Starts workloads on a `prismd` process, through the HTTP API or `prismctl`.

use std::time::Duration;

use anyhow::{Result, ensure};
use prism_api::routes;
use prism_client::Client;
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};

use super::IMAGE;
use crate::shell::{Shell, timed};
use crate::workloads;

/// A node that has the image, and runs until its shell is dropped.
pub struct PrismNode {
    client: Client,
    runtime: Runtime,
}

impl PrismNode {
    pub fn start(shell: &mut Shell) -> Result<Self> {
        let runtime = Builder::new_multi_thread().enable_all().build()?;
        let (client, _) =
            runtime.block_on(async { shell.start_prismd("--docker-host \"$DOCKER_HOST\"") })?;
        shell.time(&format!("prismctl image load image.tar --name {IMAGE}"))?;
        Ok(Self { client, runtime })
    }

    pub fn time_process(&self, name: &str) -> Result<Duration> {
        self.time_apply(name, &workloads::spec(name))
    }

    pub fn time_container(&self, name: &str) -> Result<Duration> {
        self.time_apply(name, &container_spec(name))
    }

    /// Times `prismctl workload apply`. With `min_healthy: 0s`, it returns once the container runs, as `docker run -d` does.
    pub fn time_prismctl(&self, shell: &Shell, name: &str) -> Result<Duration> {
        let mut spec = container_spec(name);
        spec["update"] = json!({"min_healthy": "0s"});
        std::fs::write(shell.home().join("workload.json"), spec.to_string())?;
        let took = timed(
            shell
                .command("prismctl")?
                .args(["workload", "apply", "workload.json"]),
        )?;
        let view = self
            .runtime
            .block_on(self.client.call(routes::WorkloadGet.at(name)))?;
        ensure!(
            view.ready == 1,
            "workload {name} is {} after prismctl returned",
            view.status
        );
        self.runtime
            .block_on(workloads::remove(&self.client, name))?;
        Ok(took)
    }

    fn time_apply(&self, name: &str, spec: &Value) -> Result<Duration> {
        let took = self
            .runtime
            .block_on(workloads::start(&self.client, name, spec))?;
        self.runtime
            .block_on(workloads::remove(&self.client, name))?;
        Ok(took)
    }
}

fn container_spec(name: &str) -> Value {
    let mut spec = workloads::spec(name);
    spec["image"] = json!(IMAGE);
    spec
}
