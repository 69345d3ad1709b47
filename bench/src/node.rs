//! Benchmark helpers that start an in-process Prism node and run jobs and sandboxes on it through the HTTP API.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use prism_api::{ApiRequest, ExecBody, JobView, SandboxCreate, SandboxView, Untyped, routes};
use prism_client::{Client, ExecOutput};
use prism_daemon::{Node, NodeConfig};
use prism_types::{Bytes, JobState, MilliCpu, Resources};
use serde_json::Value;
use tempfile::TempDir;

/// Timeout for one API request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
/// Time limit for a job to finish.
const JOB_TIMEOUT: Duration = Duration::from_secs(1200);
/// Long-poll timeout when waiting for a job, as used by `prismctl job wait`.
const LONG_POLL_TIMEOUT: Duration = Duration::from_millis(200);

/// An in-process node and its API client.
pub struct BenchNode {
    /// Client for the node's API.
    pub client: Client,
    node: Node,
    dir: TempDir,
}

impl BenchNode {
    /// Starts a node in a temporary directory. `capacity` defaults to the host's resources.
    pub async fn start(capacity: Option<Resources>) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let mut config = NodeConfig::new(dir.path().join("node"));
        config.name = Some("bench".parse()?);
        config.extension = Some(Arc::new(prism_server::ServerExtension::default()));
        config.allow_unsandboxed = true;
        config.capacity = capacity;
        // Unrelated load on the host must not stall the benchmark.
        config.pressure_threshold = 0.97;
        let node = prism_daemon::start(config).await?;
        node.ready().await;
        let client = Client::new(
            &format!("http://{}", node.api),
            Some(&node.token()),
            REQUEST_TIMEOUT,
        )?;
        Ok(Self { client, node, dir })
    }

    /// The node's directory.
    pub fn data_dir(&self) -> PathBuf {
        self.dir.path().join("node")
    }

    /// Runs a job and returns the time from submission until the client sees it finish.
    ///
    /// # Errors
    /// Fails unless every task completes.
    pub async fn run_job(&self, body: &Value) -> Result<Duration> {
        let start = Instant::now();
        let job = self
            .client
            .call(routes::JobSubmit.bytes(body.to_string().into()))
            .await?;
        let mut view: JobView = job;
        while !view.status.is_final() {
            ensure!(
                start.elapsed() < JOB_TIMEOUT,
                "the job took too long: {:?}",
                view.counts
            );
            view = self
                .client
                .call(
                    routes::JobGet
                        .at(view.id.to_string())
                        .waiting(LONG_POLL_TIMEOUT),
                )
                .await?;
        }
        let elapsed = start.elapsed();
        ensure!(
            view.status == JobState::Completed && view.counts.completed == view.counts.total,
            "the job ended as {} with {:?}: {}",
            view.status,
            view.counts,
            view.message.unwrap_or_default()
        );
        Ok(elapsed)
    }

    /// Stops the node and its workloads. Returns its directory, so that the caller can check for leaks.
    pub async fn stop(self) -> TempDir {
        drop(self.client);
        self.node.stop().await;
        self.dir
    }
}

/// A capacity far above any real host's, for benchmarks that fill a node with small sandboxes.
pub fn ample_capacity() -> Resources {
    Resources {
        cpu: MilliCpu(100_000_000),
        memory: Bytes(1 << 50),
        disk: Bytes(1 << 50),
        gpu: Default::default(),
    }
}

/// A request for a minimum-memory sandbox with the `host` image.
pub fn small_sandbox() -> SandboxCreate {
    SandboxCreate {
        resources: Some(Resources {
            cpu: MilliCpu(1000),
            memory: Bytes::mib(16),
            disk: Bytes(0),
            gpu: Default::default(),
        }),
        pids: Some(64),
        timeout: Some("0".to_owned()),
        ..SandboxCreate::empty()
    }
}

/// A request to run a command with the default settings.
pub fn exec(argv: &[&str]) -> ExecBody {
    ExecBody {
        user: None,
        login: None,
        tag: None,
        id: None,
        argv: argv.iter().map(|a| (*a).to_owned()).collect(),
        env: None,
        cwd: None,
        stdin: None,
        tty: None,
        timeout: None,
    }
}

/// Runs a command in a sandbox and returns its first output, without waiting for its exit.
pub async fn first_output(client: &Client, id: &str, argv: &[&str]) -> Result<String> {
    let mut output = client.execs(id).stream(&exec(argv)).await?;
    while let Some(part) = output.next().await? {
        match part {
            ExecOutput::Data { data, .. } => return Ok(String::from_utf8_lossy(&data).into()),
            ExecOutput::Started(_) => {}
            ExecOutput::Exit(exit) => bail!("the command wrote nothing: {exit:?}"),
        }
    }
    bail!("the command's stream ended without output")
}

/// Counts the entries of a directory. Returns 0 if it does not exist.
pub fn entries(dir: &Path) -> u64 {
    std::fs::read_dir(dir).map_or(0, |entries| entries.flatten().count() as u64)
}

/// Builds a request that creates a sandbox and waits for it to start.
pub fn create_sandbox(spec: &prism_api::SandboxCreate) -> ApiRequest<Untyped, SandboxView> {
    routes::SandboxCreate
        .query("wait", true)
        .spec(spec)
        .extra_timeout(Duration::from_secs(60))
}
