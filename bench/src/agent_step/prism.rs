//! Runs sandboxed agents on a `prismd` process, through the HTTP API.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use hyper::Request;
use prism_api::routes;
use prism_client::Client;
use serde_json::{Value, json};

use super::TIMEOUT;
use super::http::JsonClient;
use super::samples::ProcessGroups;
use crate::shell::Shell;
use crate::{procs, servers};

/// A single node that runs until it is dropped.
pub struct AgentNode {
    pub client: Client,
    pub pid: u32,
    http: JsonClient,
    api: String,
    token: String,
    shell: Shell,
}

impl AgentNode {
    pub fn start() -> Result<Self> {
        Self::start_from(&servers::bin_dir()?)
    }

    /// Starts the `prismd` in this directory.
    pub fn start_from(programs: &Path) -> Result<Self> {
        let mut shell = Shell::new()?;
        let (client, pid) = shell.start_prismd_from(programs, "")?;
        let (api, token) = shell.prismd_access()?;
        Ok(Self {
            client,
            pid,
            http: JsonClient::new(),
            api,
            token,
            shell,
        })
    }

    pub fn data_dir(&self) -> PathBuf {
        self.shell.home().join("data")
    }

    pub fn processes(&self) -> ProcessGroups {
        let sandboxes = procs::of_node(&self.data_dir());
        vec![("server", vec![self.pid]), ("programs", sandboxes)]
    }

    /// Sends no idempotency key. The server would keep one for a day, whether or not the agent still exists.
    pub async fn create(&self, name: &str, mut spec: Value) -> Result<()> {
        spec["agent"] = json!(name);
        let request = Request::put(format!("{}/api/v1/agents/{name}", self.api))
            .header("authorization", format!("Bearer {}", self.token));
        self.http.send(request, Some(spec)).await?;
        Ok(())
    }

    /// Starts `prism_agent.py`.
    pub async fn start_python(&self, name: &str, idle_after: &str) -> Result<()> {
        let command = ["/usr/bin/python3", "-c", include_str!("prism_agent.py")];
        let spec =
            json!({"command": command, "idle_after": idle_after, "resources": {"memory": "64Mi"}});
        self.create(name, spec).await
    }

    /// Starts a Python program with these further arguments of `prismctl agent run`.
    pub fn start_program(&self, name: &str, source: &str, flags: &str) -> Result<()> {
        std::fs::write(self.shell.home().join("program.py"), source)?;
        let line = format!("prismctl agent run {name} --detach {flags} -- python3 program.py");
        self.shell.time(&line).map(drop)
    }

    /// Calls a method of the agent and waits for its result.
    pub async fn call(&self, name: &str, method: &str, body: Value) -> Result<Value> {
        let request = routes::AgentCallCreate
            .at(name)
            .any_json(&json!({"method": method, "body": body}));
        let mut call = self.client.request(request.waiting(TIMEOUT)).await?;
        ensure!(
            call["state"] == "COMPLETED",
            "agent {name} did not answer {method}: {call}"
        );
        Ok(call["result"].take())
    }

    pub async fn run_steps(&self, name: &str, request: Value) -> Result<Vec<u64>> {
        let times = self.call(name, "run_steps", request).await?;
        Ok(serde_json::from_value(times)?)
    }

    /// Counts the completed local steps in the agent's journal.
    pub async fn recorded_steps(&self, name: &str) -> Result<u64> {
        let (mut count, mut cursor) = (0, None::<String>);
        loop {
            let request = routes::AgentSteps
                .at(name)
                .query("limit", 500)
                .maybe("cursor", cursor);
            let page = self.client.request(request).await?;
            let steps = page["items"].as_array().context("the page has no items")?;
            count += steps
                .iter()
                .filter(|step| step["kind"] == "local" && step["state"] == "COMPLETED")
                .count() as u64;
            cursor = page["next"].as_str().map(str::to_owned);
            if cursor.is_none() {
                return Ok(count);
            }
        }
    }

    pub async fn cancel(&self, name: &str) -> Result<()> {
        self.client.request(routes::AgentCancel.at(name)).await?;
        self.wait_without_process(name, "CANCELLED").await
    }

    /// Waits until the agent is in `state` and its process has exited.
    pub async fn wait_without_process(&self, name: &str, state: &str) -> Result<()> {
        self.wait_for(name, state, false).await
    }

    /// Waits until the agent is in `state`, with or without a process.
    pub async fn wait_for(&self, name: &str, state: &str, has_process: bool) -> Result<()> {
        let began = Instant::now();
        loop {
            let agent = self.client.request(routes::AgentGet.at(name)).await?;
            if agent["state"] == state && agent["instance"].is_null() != has_process {
                return Ok(());
            }
            ensure!(
                began.elapsed() < TIMEOUT
                    && agent["state"] != "PARKED"
                    && agent["state"] != "FAILED",
                "agent {name} did not become {state}: {agent}"
            );
            tokio::time::sleep(Duration::from_millis(20).max(began.elapsed() / 2)).await;
        }
    }
}
