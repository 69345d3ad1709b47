//! Moves the proxy of a containerised node to its Docker engine, whose workloads outlive the node.

use std::path::{Path, PathBuf};
use std::{fs, io};

use prism_driver_docker::{DockerConfig, DockerDriver};
use prism_proxy::ProxyLauncher;
use prism_types::NodeId;

use crate::drivers::DOCKER_DIR;
use crate::{NodeConfig, NodeError};

const MARKER_FILE: &str = "proxy-in-docker";

pub(super) fn has_own_container(data: &Path) -> bool {
    data.join(MARKER_FILE).exists()
}

/// Returns `None` if the proxy is an ordinary process.
pub(super) fn launcher(
    config: &NodeConfig,
    node: NodeId,
) -> Result<Option<ProxyLauncher>, NodeError> {
    let marker = config.data_dir.join(MARKER_FILE);
    let (Some(host), true) = (&config.drivers.docker_host, config.is_container_main) else {
        let _usually_missing = fs::remove_file(marker);
        return Ok(None);
    };
    fs::write(&marker, "").map_err(|e| NodeError::Directory(marker.display().to_string(), e))?;
    let settings = DockerConfig::new(host, node, config.data_dir.join(DOCKER_DIR));
    let launcher: ProxyLauncher = Box::new(move |dir: PathBuf, arguments| {
        let driver = DockerDriver::new(settings.clone());
        Box::pin(async move {
            driver
                .start_proxy_container(&dir, arguments)
                .await
                .map_err(io::Error::other)
        })
    });
    Ok(Some(launcher))
}
