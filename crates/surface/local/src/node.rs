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
                .filter(|dir| crate::dirs::make_private(dir).is_ok())
                .unwrap_or_else(|| data.clone()),
            offers: crate::cache::offers()?,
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

    /// Gives it a larger share of the machine.
    pub fn grant(&self, share: Resources) {
        self.embedded.grant(share);
    }

    /// Lets other processes of this account ask it too.
    pub fn offer(&self, home: &RunDir) -> PublishedEndpoint {
        home.offer(&self.embedded.api_url, &self.embedded.token)
    }

    /// Ends it in order: what runs is saved or taken up again by the next start.
    pub async fn stop(self) {
        self.embedded.shutdown().await;
        // Each start begins these anew, and the runs that are kept would each have some.
        let _ = std::fs::remove_dir_all(self.data.join("worker/spares"));
    }
}

/// Whether this machine is large enough for a task. Nobody can join it with another, so it would wait for ever.
///
/// # Errors
/// What it lacks.
pub fn can_hold(has: &Resources, task: &Resources) -> Result<(), LocalError> {
    // Where the memory cannot be read no node starts, and that says why.
    if task.fits(has) || has.memory.0 == 0 {
        return Ok(());
    }
    if task.gpu > has.gpu {
        return Err(LocalError::invalid(format!("resources.gpu: each task requests {}, but this machine has {}", task.gpu, has.gpu)).next("GPUs are detected from /dev/nvidia0… and /dev/kfd, and filtered by CUDA_VISIBLE_DEVICES"));
    }
    let amount = |of: &Resources| {
        let (memory, disk) = (units::size(of.memory.0), units::size(of.disk.0));
        match task.disk.0 {
            0 => format!("{} cpu and {memory} memory", of.cpu),
            _ => format!("{} cpu, {memory} memory and {disk} disk", of.cpu),
        }
    };
    let (asks, has) = (amount(task), amount(has));
    let text = format!("each task requests {asks}, but this machine has {has} for tasks");
    Err(LocalError::invalid(text)
        .next("request less (`resources` in a job file, or --cpu, --memory and --disk), or select a larger cluster with --api"))
}
