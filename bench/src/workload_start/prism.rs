//! Starts workloads on a `prismd` process, through the HTTP API or `prismctl`.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use prism_client::Client;
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};

use super::IMAGE;
use crate::shell::{Shell, timed};
use crate::{servers, workloads};

/// A node that has the image, and runs until its shell is dropped.
pub struct PrismNode {
    client: Client,
    runtime: Runtime,
}

impl PrismNode {
    pub fn start(shell: &mut Shell) -> Result<Self> {
        shell.daemon(
            "env PRISM_PRESSURE_THRESHOLD=0.97 PRISM_DOCKER_HOST=\"$DOCKER_HOST\" prismd dev --data-dir data --api 127.0.0.1:0",
            "grep -q 'prismd is ready' log",
        )?;
        let log = std::fs::read_to_string(shell.home().join("log"))?;
        let (api, _) = servers::places(&log).context("prismd did not print its address")?;
        let token = servers::token_of(shell.home()).context("prismd wrote no token")?;
        shell.time(&format!("prismctl image load image.tar --name {IMAGE}"))?;
        let runtime = Builder::new_multi_thread().enable_all().build()?;
        let client = runtime.block_on(async { Client::new(&api, Some(&token), servers::WAIT) })?;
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
        let view = self.runtime.block_on(self.client.workloads().get(name))?;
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
