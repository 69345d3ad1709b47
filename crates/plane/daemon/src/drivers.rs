//! Settings of the built-in drivers, and the Docker driver's setup and cleanup.

use std::error::Error;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use prism_driver::{Driver, DriverEvent, DriverResult, ObservedRun};
use prism_driver_docker::{DockerConfig, DockerDriver};
use prism_types::{GRACE, InstanceId, Millis, NodeId};

use crate::{NodeConfig, NodeError, identity};

pub(crate) const DOCKER_DIR: &str = "worker/docker";
/// Records the engine for `prismd end`, which runs without the node's settings.
const DOCKER_HOST_FILE: &str = "worker/docker-host";
const END_TIMEOUT: Duration = Duration::from_secs(120);

type EndResult = Result<usize, Box<dyn Error + Send + Sync>>;

/// Settings of the built-in drivers.
#[derive(Clone, Debug)]
pub struct DriverSettings {
    /// Whether the node accepts `process` and `container` workloads.
    pub native: bool,
    /// The Docker engine's socket. `None` disables the driver.
    pub docker_host: Option<String>,
    /// Whether Docker containers can be privileged.
    pub allow_privileged: bool,
    /// Time between checks for drift.
    pub reconcile_interval: Millis,
}

impl Default for DriverSettings {
    fn default() -> Self {
        Self {
            native: true,
            docker_host: None,
            allow_privileged: false,
            reconcile_interval: Millis(30_000),
        }
    }
}

/// Creates the Docker driver if it is enabled, even while its engine is down.
pub(crate) fn docker(
    config: &NodeConfig,
    node: NodeId,
) -> Result<Option<Arc<dyn Driver>>, NodeError> {
    let data = &config.data_dir;
    let Some(host) = &config.drivers.docker_host else {
        if has_containers(data) {
            tracing::warn!(
                "this node has Docker containers that it no longer manages; restart prismd with --docker-driver or --docker-host"
            );
        }
        return Ok(None);
    };
    let path = data.join(DOCKER_HOST_FILE);
    if fs::read_to_string(&path).ok().as_ref() != Some(host) {
        prism_runtime::make_own(&data.join("worker"))
            .and_then(|()| fs::write(&path, host))
            .map_err(|e| NodeError::Directory(path.display().to_string(), e))?;
    }
    let mut settings = DockerConfig::new(host, node, data.join(DOCKER_DIR));
    settings.allow_privileged = config.drivers.allow_privileged;
    settings.registries = config.offers.registries.clone();
    Ok(Some(Arc::new(DockerDriver::new(settings))))
}

fn has_containers(data: &Path) -> bool {
    fs::read_dir(data.join(DOCKER_DIR).join("instances"))
        .is_ok_and(|mut records| records.next().is_some())
}

/// Stops the Docker containers of a stopped node, and deletes them if `remove` is set. Returns how
/// many were running. Blocks.
///
/// # Errors
/// If the node has containers and their engine is unreachable or does not stop them.
pub fn end_containers(data: &Path, remove: bool) -> Result<usize, String> {
    if !has_containers(data) {
        return Ok(0);
    }
    block_on(stop_all(data, remove)).map_err(|e| {
        format!("cannot stop this node's Docker containers: {e}; if the engine no longer exists, delete {}", data.join(DOCKER_DIR).display())
    })
}

async fn stop_all(data: &Path, remove: bool) -> EndResult {
    let host = fs::read_to_string(data.join(DOCKER_HOST_FILE))?;
    let node = identity::kept(data)?.ok_or("node.json is missing")?.id;
    let driver = DockerDriver::new(DockerConfig::new(host, node, data.join(DOCKER_DIR)));
    let (ids, running) = stop_runs(&driver).await?;
    driver.stop_network_containers().await?;
    if remove {
        destroy_runs(&driver, &ids).await?;
    }
    Ok(running)
}

/// Uses a thread of its own, because the caller may already be inside a runtime.
pub(crate) fn block_on(work: impl Future<Output = EndResult> + Send) -> EndResult {
    let run = move || -> EndResult {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.block_on(async { tokio::time::timeout(END_TIMEOUT, work).await })?
    };
    let ended = std::thread::scope(|scope| scope.spawn(run).join());
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Stops a driver's runs and waits for them. Returns their instances, and how many were running.
pub(crate) async fn stop_runs(driver: &dyn Driver) -> DriverResult<(Vec<InstanceId>, usize)> {
    let is_running = |run: &ObservedRun| matches!(run, ObservedRun::Running { .. });
    let runs = driver.recover(Arc::new(|_: DriverEvent| {})).await?;
    for id in runs.keys() {
        driver.stop(*id, GRACE).await?;
    }
    while let Some(found) = driver.inventory().await?
        && found.values().any(|entry| is_running(&entry.run))
    {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let running = runs.values().filter(|run| is_running(run)).count();
    Ok((runs.into_keys().collect(), running))
}

pub(crate) async fn destroy_runs(driver: &dyn Driver, ids: &[InstanceId]) -> DriverResult<()> {
    for id in ids {
        driver.destroy(*id).await?;
    }
    driver.remove_leftovers(Default::default()).await
}
