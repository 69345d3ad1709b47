//! The node's runs, from preparation to release, and the layout of their files.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{fmt, fs, io};

use parking_lot::Mutex;
use prism_types::model::CallContext;
use prism_types::{AgentId, InstanceId, Millis, Rejection};
use tokio::net::UnixListener;
use tokio::sync::OnceCell;

use crate::limits::NodeLimits;
use crate::run::{HostedRun, blocking, io_error, until_cancelled};
use crate::stream::StreamFiles;
use crate::{LeaderLink, RunConfig, SOCKET_NAME, StreamChunk, sdk, server};

/// Bounds the life of streams whose agent was removed while this node was offline.
const STREAM_RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);

/// Deletes a directory tree whose files may belong to a sandbox's users. May block.
pub type Discard = Arc<dyn Fn(&Path) + Send + Sync>;

/// The paths that a run's sandbox needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunPaths {
    /// The agent's directory.
    pub directory: PathBuf,
    /// The socket's directory. It must be mounted read-only.
    pub socket_dir: PathBuf,
    /// The socket.
    pub socket: PathBuf,
    /// Contains the `prism` package. Runs share it, so it must be mounted read-only.
    pub python: PathBuf,
}

/// Hosts all agent runs of a node.
#[derive(Clone)]
pub struct AgentHost(Arc<HostShared>);

struct HostShared {
    root: PathBuf,
    leader: Arc<dyn LeaderLink>,
    discard: Discard,
    limits: NodeLimits,
    sdk_unpacked: OnceCell<()>,
    runs: Mutex<HashMap<InstanceId, Arc<HostedRun>>>,
}

impl AgentHost {
    /// Creates a host that keeps its files under `root`. Does no I/O.
    pub fn new(root: PathBuf, leader: Arc<dyn LeaderLink>, discard: Discard) -> Self {
        Self(Arc::new(HostShared {
            root,
            leader,
            discard,
            limits: NodeLimits::new(),
            sdk_unpacked: OnceCell::new(),
            runs: Mutex::default(),
        }))
    }

    /// Returns the paths to mount, which exist after [`Self::prepare`].
    pub fn paths(&self, instance: InstanceId) -> RunPaths {
        let home = self.home(instance);
        RunPaths {
            directory: home.join("directory"),
            socket_dir: home.join("socket"),
            socket: home.join("socket").join(SOCKET_NAME),
            python: self.0.root.join("python").join(sdk::VERSION.as_str()),
        }
    }

    /// Restores the committed directory and serves the socket. Parks the agent if data is lost.
    /// Waits for the leader until the run is released, which is also needed after an error.
    pub async fn prepare(&self, config: RunConfig) -> Result<(), Rejection> {
        let python = self.paths(config.instance).python;
        let (run, listener) = self.register(config)?;
        let unpack =
            || blocking(move || sdk::unpack(&python).map_err(io_error("unpack the Python SDK")));
        self.0.sdk_unpacked.get_or_try_init(unpack).await?;
        until_cancelled(&run.exited, run.restore()).await?;
        run.serve(listener, self.0.limits.for_run(), false);
        Ok(())
    }

    /// Takes over a run that an earlier daemon prepared. Does not wait for the leader.
    pub async fn adopt(&self, config: RunConfig) -> Result<(), Rejection> {
        let sandbox = config.sandbox.clone();
        let (run, listener) = self.register(config)?;
        if let Err(error) = blocking(move || sandbox.thaw()).await {
            tracing::debug!(%error, "cannot thaw an adopted agent");
        }
        run.serve(listener, self.0.limits.for_run(), true);
        Ok(())
    }

    /// Reports the final CPU time. On `success`, saves the directory and completes the agent. Call
    /// this before reporting the exit. Waits for the leader until the run is released.
    pub async fn exited(&self, instance: InstanceId, success: bool, cpu: Option<Millis>) {
        let Some(run) = self.0.runs.lock().get(&instance).cloned() else {
            return;
        };
        run.exited.cancel();
        let report = async {
            run.settle_ticket().await;
            run.report_cpu(cpu).await;
            if success {
                run.complete_after_exit().await;
            }
        };
        run.released.run_until_cancelled(report).await;
    }

    /// Whether the run is idle and frozen, so that it could not use a grace period.
    pub fn is_frozen(&self, instance: InstanceId) -> bool {
        let runs = self.0.runs.lock();
        runs.get(&instance)
            .is_some_and(|run| run.frozen.load(Ordering::SeqCst))
    }

    /// The turn, step and span of a model call that the run makes now. It is empty if the instance
    /// is no agent's run. Does not block.
    pub fn call_context(&self, instance: InstanceId) -> CallContext {
        let run = self.0.runs.lock().get(&instance).cloned();
        run.map(|run| run.call_context()).unwrap_or_default()
    }

    /// Closes the run's socket and deletes its files. Idempotent.
    pub async fn release(&self, instance: InstanceId) {
        let run = self.0.runs.lock().remove(&instance);
        if let Some(run) = run {
            run.released.cancel();
            // A blocking thread may still be restoring or copying files.
            drop(run.directory.lock().await);
        }
        let (home, discard) = (self.home(instance), self.0.discard.clone());
        if home.exists() {
            blocking(move || discard(&home)).await;
        }
    }

    /// Deletes the files of all other runs, unused SDK versions and old streams. Blocks.
    pub fn remove_leftovers(&self, keep: &[InstanceId]) {
        let list = |name: &str| {
            fs::read_dir(self.0.root.join(name))
                .into_iter()
                .flatten()
                .flatten()
        };
        let homes: Vec<_> = keep.iter().map(|id| self.home(*id)).collect();
        let runs = list("runs").filter(|entry| !homes.contains(&entry.path()));
        let sdks = list("python")
            .filter(|entry| keep.is_empty() && entry.file_name() != sdk::VERSION.as_str());
        let streams = list("streams").filter(|entry| {
            let modified = entry.metadata().and_then(|metadata| metadata.modified());
            modified.is_ok_and(|time| time.elapsed().is_ok_and(|age| age > STREAM_RETENTION))
        });
        for entry in runs.chain(sdks).chain(streams) {
            (self.0.discard)(&entry.path());
        }
    }

    /// Reads the newest attempt of a step's stream on this node. Reads from the start if that is not
    /// the requested attempt. Blocks.
    pub fn read_stream(
        &self,
        agent: AgentId,
        step: &str,
        attempt: Option<u32>,
        offset: u64,
        max: usize,
    ) -> io::Result<StreamChunk> {
        self.streams(agent).read(step, attempt, offset, max)
    }

    /// Deletes an agent's streams, if it has any. Blocks.
    pub fn remove_streams(&self, agent: AgentId) {
        _ = fs::remove_dir_all(self.streams(agent).0);
    }

    fn register(&self, config: RunConfig) -> Result<(Arc<HostedRun>, UnixListener), Rejection> {
        let instance = config.instance;
        let (home, paths) = (self.home(instance), self.paths(instance));
        // This private directory keeps the node's other users away from the socket.
        let created = prism_fs::private_dir(&home);
        let listener = created.and_then(|()| server::bind(&paths.socket_dir));
        let listener = listener.map_err(io_error("create the agent's socket"))?;
        let (leader, streams) = (self.0.leader.clone(), self.streams(config.agent));
        let run = HostedRun::new(
            config,
            leader,
            paths.directory,
            home.join("commands"),
            streams,
        );
        if let Some(replaced) = self.0.runs.lock().insert(instance, run.clone()) {
            replaced.released.cancel();
        }
        Ok((run, listener))
    }

    fn home(&self, instance: InstanceId) -> PathBuf {
        self.0.root.join("runs").join(instance.to_string())
    }

    fn streams(&self, agent: AgentId) -> StreamFiles {
        StreamFiles(self.0.root.join("streams").join(agent.to_string()))
    }

    /// Stops serving all runs and leaves their files for the next daemon to adopt.
    pub fn shut_down(&self) {
        for (_, run) in self.0.runs.lock().drain() {
            run.released.cancel();
        }
    }
}

impl fmt::Debug for AgentHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("AgentHost").field(&self.0.root).finish()
    }
}
