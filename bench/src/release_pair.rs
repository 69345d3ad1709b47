//! Runs the current `prismd` and, if its programs are given, the release with data format 4.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use prism_client::Client;
use serde_json::{Value, json};

use crate::servers::{PROCESS_TIMEOUT, Server, bin_dir};

/// Names a directory with the programs of release `ccc7a3d85`.
const VARIABLE: &str = "PRISM_FORMAT_4_BIN_DIR";

/// The directory of the released programs, if there is one to compare with.
pub fn released_bin_dir() -> Option<PathBuf> {
    let dir = std::env::var_os(VARIABLE);
    dir.filter(|dir| !dir.is_empty()).map(PathBuf::from)
}

/// The reason why a benchmark has no figures of the release.
pub fn skip_reason() -> String {
    format!("set {VARIABLE} to a directory with a released prismd")
}

/// The programs of each side by name, the current build first. Sets `skipped` in the metrics.
pub fn sides(metrics: &mut Value) -> Result<Vec<(&'static str, PathBuf)>> {
    let mut sides = vec![("current", bin_dir()?)];
    metrics["skipped"] = json!({});
    match released_bin_dir() {
        Some(programs) => sides.push(("released", programs)),
        None => metrics["skipped"]["released"] = json!(skip_reason()),
    }
    Ok(sides)
}

/// Runs `work` against a new server from `programs`, and then stops it with everything that it started.
pub async fn with_server<T>(
    programs: &Path,
    work: impl AsyncFnOnce(&Client) -> Result<T>,
) -> Result<T> {
    let temporary = tempfile::tempdir()?;
    let server = ComparedServer::start(programs, &temporary.path().join("bench")).await?;
    let result = work(&server.client).await;
    let stopped = server.stop();
    let value = result.with_context(|| format!("with the programs in {}", programs.display()))?;
    stopped.map(|()| value)
}

/// A server of either release.
pub struct ComparedServer {
    server: Server,
    pub client: Client,
}

impl ComparedServer {
    pub async fn start(programs: &Path, dir: &Path) -> Result<Self> {
        let server = Server::bootstrap_from(programs, dir).await?;
        Ok(Self {
            client: server.client_with_timeout(PROCESS_TIMEOUT)?,
            server,
        })
    }

    /// Stops the server and its supervisor, which would otherwise outlive it.
    pub fn stop(mut self) -> Result<()> {
        self.server.stop_with_work()
    }
}
