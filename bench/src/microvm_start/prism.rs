//! Starts microVM sandboxes on a `prismd` process, through the HTTP API.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use prism_api::routes;
use prism_client::Client;
use prism_driver_microvm::boot::GuestKernel;
use serde_json::{Value, json};

use super::{BUSYBOX, MEMORY_MIB};
use crate::node::first_output;
use crate::shell::Shell;
use crate::{procs, servers};

const START_TIMEOUT: Duration = Duration::from_secs(120);

/// A node that has a BusyBox image, and runs until its shell is dropped.
pub struct GuestNode {
    pub client: Client,
    pub pid: u32,
    pub data_dir: PathBuf,
}

pub struct StartedGuest {
    pub id: String,
    /// The sandbox's `guest` field.
    pub status: Value,
    /// The time from the create request to the first output of a command.
    pub first_output: Duration,
}

impl GuestNode {
    pub fn start(shell: &mut Shell, kernel: &GuestKernel) -> Result<Self> {
        let mut flags = "--allow-emulation".to_owned();
        // Links spare the paths from shell quoting.
        for (name, path) in [
            ("kernel", Some(&kernel.image)),
            ("modules", kernel.modules.as_ref()),
        ] {
            if let Some(path) = path {
                std::os::unix::fs::symlink(path, shell.home().join(name))?;
                flags += &format!(" --microvm-{name} {name}");
            }
        }
        let (client, pid) = shell.start_prismd(&flags)?;
        shell.write_image("busybox", BUSYBOX, "")?;
        shell.time("prismctl image load image.tar --name busybox")?;
        Ok(Self {
            client,
            pid,
            data_dir: shell.home().join("data"),
        })
    }

    /// Boots a sandbox, or restores the snapshot with this ID, and runs a command.
    pub async fn start_guest(&self, snapshot: Option<&Value>) -> Result<StartedGuest> {
        let resources = json!({"cpu": 1, "memory": format!("{MEMORY_MIB}Mi")});
        let spec = match snapshot {
            Some(id) => json!({"snapshot": id}),
            None => json!({"isolation": "microvm", "image": "busybox", "resources": resources}),
        };
        let request = routes::SandboxCreate.query("wait", true).any_json(&spec);
        let start = Instant::now();
        let mut view = self
            .client
            .request(request.extra_timeout(START_TIMEOUT))
            .await?;
        // The server waits only so long for a start.
        while view["status"] == "STARTING" && start.elapsed() < START_TIMEOUT {
            tokio::time::sleep(Duration::from_millis(50)).await;
            let id = view["id"].as_str().context("the sandbox has no ID")?;
            let request = routes::SandboxGet.at(id);
            view = self.client.request(request).await?;
        }
        ensure!(
            view["status"] == "RUNNING",
            "the sandbox did not start: {view}"
        );
        let id = view["id"].as_str().context("the sandbox has no ID")?;
        first_output(&self.client, id, &[BUSYBOX, "echo", "hello"]).await?;
        Ok(StartedGuest {
            first_output: start.elapsed(),
            id: id.to_owned(),
            status: view["guest"].clone(),
        })
    }

    /// Takes a memory snapshot and returns its ID.
    pub async fn snapshot(&self, guest: &StartedGuest) -> Result<Value> {
        let request = routes::SnapshotCreate.at(&guest.id).query("memory", true);
        Ok(self
            .client
            .request(request.extra_timeout(START_TIMEOUT))
            .await?["id"]
            .take())
    }

    /// Removes the only guest and waits for its monitor to exit, so that it does not slow the next sample.
    pub async fn remove(&self, guest: &StartedGuest) -> Result<()> {
        self.client
            .call(routes::SandboxDelete.at(&guest.id))
            .await?;
        let start = Instant::now();
        while procs::of_node(&self.data_dir)
            .into_iter()
            .any(super::memory::is_monitor)
        {
            ensure!(
                start.elapsed() < servers::PROCESS_TIMEOUT,
                "the monitor of sandbox {} did not exit",
                guest.id
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }
}
