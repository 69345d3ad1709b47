//! The node that runs inside this process.

use std::path::PathBuf;

use prism_daemon::{EmbedConfig, EmbeddedNode, GuestSettings};
use prism_types::Resources;

use crate::LocalError;
use crate::directory::RunDir;
use crate::endpoint::PublishedEndpoint;
use crate::units;

/// A running in-process node.
#[derive(Debug)]
pub struct LocalNode {
    /// Its address, token and sandbox support.
    pub embedded: EmbeddedNode,
    data: PathBuf,
}

impl LocalNode {
    /// Starts a node on a loopback port (0 picks a free one), with the microVM driver if `microvm`.
    ///
    /// # Errors
    /// When the node cannot start on this machine.
    pub async fn start(
        data: PathBuf,
        port: u16,
        capacity: Resources,
        microvm: bool,
    ) -> Result<Self, LocalError> {
        let guests = GuestSettings {
            microvm,
            ..GuestSettings::from_env().map_err(LocalError::usage)?
        };
        if microvm && let Err(why) = guests.check_microvm() {
            let message = format!("isolation: this machine cannot run microVMs: {why}");
            return Err(
                LocalError::invalid(message).next("check this machine's setup: prismctl doctor")
            );
        }
        let embedded = prism_daemon::embed(EmbedConfig {
            data_dir: data.clone(),
            capacity,
            port,
            cache_dir: crate::cache::cache_dir()
                .filter(|dir| crate::dirs::create_private(dir).is_ok())
                .unwrap_or_else(|| data.clone()),
            offers: crate::cache::offer_config()?,
            guests,
        })
        .await
        .map_err(|e| {
            let failure = LocalError::defect(format!("cannot start a node on this machine: {e}"))
                .code(e.code());
            failure.next("check this machine's setup: prismctl doctor")
        })?;
        Ok(Self { embedded, data })
    }

    /// Increases the node's share of the machine.
    pub fn grant(&self, share: Resources) {
        self.embedded.grant(share);
    }

    /// Publishes the node's endpoint to other processes of this account.
    pub fn publish(&self, run_dir: &RunDir) -> PublishedEndpoint {
        run_dir.publish_endpoint(&self.embedded.api_url, &self.embedded.token)
    }

    /// Shuts down gracefully. Running work is saved, or resumed by the next start.
    pub async fn stop(self) {
        self.embedded.shutdown().await;
        // Every start recreates the spares, so retained runs need not store them.
        let _ = std::fs::remove_dir_all(self.data.join("worker/spares"));
    }
}

/// Checks that a task fits this machine. No other node can join, so a larger task would wait forever.
///
/// # Errors
/// Describes the resources that the machine lacks.
pub fn check_fits(available: &Resources, task: &Resources) -> Result<(), LocalError> {
    // If the memory size is unreadable, starting the node fails with its own error.
    if task.fits(available) || available.memory.0 == 0 {
        return Ok(());
    }
    if task.gpu > available.gpu {
        return Err(LocalError::invalid(format!("resources.gpu: each task requests {}, but this machine has {}", task.gpu, available.gpu)).next("GPUs are detected from /dev/nvidia0… and /dev/kfd, and filtered by CUDA_VISIBLE_DEVICES"));
    }
    let amount = |resources: &Resources| {
        let (memory, disk) = (
            units::size(resources.memory.0),
            units::size(resources.disk.0),
        );
        match task.disk.0 {
            0 => format!("{} cpu and {memory} memory", resources.cpu),
            _ => format!("{} cpu, {memory} memory and {disk} disk", resources.cpu),
        }
    };
    let (requested, available) = (amount(task), amount(available));
    let text =
        format!("each task requests {requested}, but this machine has {available} for tasks");
    Err(LocalError::invalid(text)
        .next("request less (`resources` in a job file, or --cpu, --memory and --disk), or select a larger cluster with --api"))
}
