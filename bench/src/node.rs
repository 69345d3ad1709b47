//! An in-process node, accessed through the HTTP API.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use prism_api::{ExecBody, JobView, SandboxCreate};
use prism_client::{Client, ExecOutput};
use prism_daemon::{Node, NodeConfig};
use prism_types::{Bytes, JobState, MilliCpu, Resources};
use serde_json::Value;
use tempfile::TempDir;

/// Longest wait for one answer.
const ANSWER_WAIT: Duration = Duration::from_secs(120);
/// Most time that a job may take before the bench gives up.
const JOB_WAIT: Duration = Duration::from_secs(1200);
/// How long one request waits for a job's end, as that of `prismctl job wait` does.
const LOOK: Duration = Duration::from_millis(200);

/// A node and a client of it.
pub struct Bed {
    /// Its API.
    pub client: Client,
    node: Node,
    dir: TempDir,
}

impl Bed {
    /// Starts a node in a directory of its own. `capacity`: what it offers, or `None` for what the machine has.
    ///
    /// # Errors
    /// When it does not start.
    pub async fn start(capacity: Option<Resources>) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let mut config = NodeConfig::new(dir.path().join("node"));
        config.name = Some("bench".parse()?);
        config.extension = Some(Arc::new(prism_server::ServerExtension::default()));
        config.allow_plain = true;
        config.capacity = capacity;
        // What else this machine does must not stop the bench.
        config.pressure_threshold = 0.97;
        let node = prism_daemon::start(config).await?;
        node.ready().await;
        let client = Client::new(
            &format!("http://{}", node.api),
            Some(&node.token()),
            ANSWER_WAIT,
        )?;
        Ok(Self { client, node, dir })
    }

    /// The node's directory.
    pub fn data_dir(&self) -> PathBuf {
        self.dir.path().join("node")
    }

    /// Runs a job; answers how long it took from before the submission until its end was seen.
    ///
    /// # Errors
    /// When not every task completes.
    pub async fn run_job(&self, body: &Value) -> Result<Duration> {
        let start = Instant::now();
        let job = self.client.jobs().submit(body.to_string(), None).await?;
        let mut view: JobView = job;
        while !view.status.is_final() {
            ensure!(
                start.elapsed() < JOB_WAIT,
                "the job took too long: {:?}",
                view.counts
            );
            view = self.client.jobs().wait(&view.id.to_string(), LOOK).await?;
        }
        let took = start.elapsed();
        ensure!(
            view.status == JobState::Completed && view.counts.completed == view.counts.total,
            "the job ended as {} with {:?}: {}",
            view.status,
            view.counts,
            view.message.unwrap_or_default()
        );
        Ok(took)
    }

    /// Ends the node and all it runs; answers its directory, so that what is left of it can be counted.
    pub async fn stop(self) -> TempDir {
        drop(self.client);
        self.node.stop().await;
        self.dir
    }
}

/// Far more than any machine has, for benches that fill a node with small sandboxes.
pub fn plenty() -> Resources {
    Resources {
        cpu: MilliCpu(100_000_000),
        memory: Bytes(1 << 50),
        disk: Bytes(1 << 50),
        gpu: Default::default(),
    }
}

/// A sandbox of the `host` image with the least memory.
pub fn small() -> SandboxCreate {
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
    let mut output = client.sandboxes().exec_stream(id, &exec(argv)).await?;
    while let Some(part) = output.next().await? {
        match part {
            ExecOutput::Data { data, .. } => return Ok(String::from_utf8_lossy(&data).into()),
            ExecOutput::Started(_) => {}
            ExecOutput::Exit(exit) => bail!("the command wrote nothing: {exit:?}"),
        }
    }
    bail!("the command's stream ended without output")
}

/// Entries of a directory; 0 when it is not there.
pub fn entries(dir: &Path) -> u64 {
    std::fs::read_dir(dir).map_or(0, |entries| entries.flatten().count() as u64)
}
