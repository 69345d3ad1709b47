//! Runs steps on a Restate server and its Python SDK, in a network namespace that has only loopback.

use std::path::Path;

use anyhow::{Context, Result};
use hyper::Request;
use serde_json::{Value, json};

use super::PEER_PROGRAMS;
use super::http::JsonClient;
use super::samples::ProcessGroups;
use crate::procs;
use crate::shell::Shell;

/// The default addresses. They are always free in the benchmark's network namespace.
const INGRESS: &str = "http://127.0.0.1:8080";
const ADMIN: &str = "http://127.0.0.1:9070";
const FIRST_WORKER_PORT: usize = 9080;
/// This serves the SDK faster than Hypercorn does.
const ASGI_SERVER: &str = "granian --interface asginl --http 2 --loop uvloop";

/// A server and its workers, which run until their shell is dropped.
pub struct RestatePeer {
    client: JsonClient,
    server: u32,
    workers: Vec<u32>,
}

impl RestatePeer {
    pub fn is_installed() -> bool {
        Path::new(PEER_PROGRAMS).join("restate-server").exists()
    }

    /// Starts the server and one worker per CPU. The caller must be in a network namespace of its own.
    pub fn start(shell: &mut Shell) -> Result<Self> {
        let cpus = std::thread::available_parallelism()?.get();
        // On a small host, one partition per CPU is faster than the default of 24.
        shell.daemon(
            &format!(
                "env DO_NOT_TRACK=1 RESTATE_LOG_FILTER=warn RESTATE_DEFAULT_NUM_PARTITIONS={cpus} {PEER_PROGRAMS}/restate-server \
                 --bind-ip 127.0.0.1 --advertised-host 127.0.0.1 --listen-mode tcp --base-dir restate-data"
            ),
            &format!("curl -f -m 5 {ADMIN}/health && curl -f -m 5 {INGRESS}/restate/health"),
        )?;
        let server = shell.last_pid()?;
        std::fs::write(
            shell.home().join("service.py"),
            include_str!("restate_service.py"),
        )?;
        // Each worker is its own deployment. On a shared port, one HTTP/2 connection would take all invocations to one worker.
        let mut workers = Vec::new();
        for worker in 0..cpus {
            let port = FIRST_WORKER_PORT + worker;
            shell.daemon(
                &format!(
                    "env SERVICE=steps{worker} {PEER_PROGRAMS}/{ASGI_SERVER} --port {port} service:app"
                ),
                &format!("curl -f -m 5 --http2-prior-knowledge 127.0.0.1:{port}/health"),
            )?;
            workers.push(shell.last_pid()?);
        }
        let client = JsonClient::new();
        Ok(Self {
            client,
            server,
            workers,
        })
    }

    /// Registers the workers, and describes the setup.
    pub async fn deploy(&self) -> Result<Value> {
        let server = self.request(&format!("{ADMIN}/version"), None).await?;
        let mut setup = json!({"version": server["version"], "asgi_server": ASGI_SERVER, "workers": self.workers.len(), "partitions": self.workers.len()});
        for worker in 0..self.workers.len() {
            let body = json!({"uri": format!("http://127.0.0.1:{}", FIRST_WORKER_PORT + worker)});
            let mut deployment = self
                .request(&format!("{ADMIN}/deployments"), Some(body))
                .await?;
            setup["sdk"] = deployment["sdk_version"].take();
        }
        Ok(setup)
    }

    pub fn processes(&self) -> ProcessGroups {
        let workers = procs::with_descendants(|pid| self.workers.contains(&pid));
        vec![("server", vec![self.server]), ("programs", workers)]
    }

    pub async fn run_steps(&self, agent: usize, request: Value) -> Result<Vec<u64>> {
        let url = format!("{INGRESS}/steps{}/run_steps", agent % self.workers.len());
        Ok(serde_json::from_value(
            self.request(&url, Some(request)).await?,
        )?)
    }

    /// Counts the journals that hold exactly this many step results.
    pub async fn journals_with(&self, steps: u64) -> Result<u64> {
        let query = format!(
            "SELECT count(*) AS journals FROM \
             (SELECT id FROM sys_journal WHERE entry_type = 'Notification: Run' GROUP BY id HAVING count(*) = {steps})"
        );
        let reply = self
            .request(&format!("{ADMIN}/query"), Some(json!({"query": query})))
            .await?;
        reply["rows"][0]["journals"]
            .as_u64()
            .with_context(|| format!("Restate returned no count: {reply}"))
    }

    async fn request(&self, url: &str, body: Option<Value>) -> Result<Value> {
        let request = Request::builder()
            .method(if body.is_some() { "POST" } else { "GET" })
            .uri(url);
        self.client.send(request, body).await
    }
}
