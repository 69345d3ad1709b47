//! `prismd --borrowed`: runs a pool's worker, and then its shutdown command.

mod args;

use std::process::{Command, Stdio};
use std::time::Duration;

use prism_daemon::{BorrowedExit, BorrowedSettings, NodeConfig, NodeError, WorkerNode};
use prism_types::{Fault, Reason};

pub(crate) use args::{BorrowedArgs, FILE_KEYS, read};

use crate::FatalError;
use crate::settings::Settings;
use crate::signals::ShutdownSignals;

/// After this time prismd exits, and the command keeps running.
const SHUTDOWN_WAIT: Duration = Duration::from_secs(60);
const SHUTDOWN_POLL: Duration = Duration::from_millis(20);

#[derive(Clone, Debug)]
pub(crate) struct BorrowedOptions {
    worker: BorrowedSettings,
    shutdown_command: Option<String>,
}

pub(crate) async fn run(
    config: NodeConfig,
    settings: &Settings,
    options: BorrowedOptions,
) -> Result<(), FatalError> {
    // Slurm signals a job more than once, so only the first signal has an effect.
    let mut signals = ShutdownSignals::listen(false);
    let timeout = options.worker.disconnect_timeout;
    let ready = |node: &WorkerNode| crate::announce::worker(settings, node);
    let exit = prism_daemon::run_borrowed(
        config,
        settings.join.clone(),
        options.worker,
        signals.requested(),
        ready,
    )
    .await;
    // If another prismd has the data directory, it still needs the machine.
    if let Some(command) = options.shutdown_command
        && !matches!(exit, Err(NodeError::InUse(..)))
    {
        shut_down(&command).await;
    }
    let (code, message) = match exit? {
        BorrowedExit::Left => return Ok(()),
        BorrowedExit::Removed => {
            tracing::info!("this node was removed from its cluster");
            return Ok(());
        }
        BorrowedExit::Disconnected => (
            Fault::Unreachable.as_code(),
            format!(
                "no contact with the cluster for {timeout} (--disconnect-timeout); all tasks were stopped"
            ),
        ),
        BorrowedExit::Refused(why) => (Reason::Forbidden.as_code(), why),
    };
    Err(FatalError {
        code,
        message,
        next: None,
    })
}

async fn shut_down(command: &str) {
    tracing::info!("running the shutdown command");
    let run = async {
        let mut child = Command::new("/bin/sh")
            .args(["-c", command])
            .stdin(Stdio::null())
            .spawn()?;
        loop {
            if let Some(status) = child.try_wait()? {
                return std::io::Result::Ok(status);
            }
            tokio::time::sleep(SHUTDOWN_POLL).await;
        }
    };
    match tokio::time::timeout(SHUTDOWN_WAIT, run).await {
        Ok(Ok(status)) if status.success() => {}
        Ok(Ok(status)) => tracing::error!(%status, "the shutdown command failed"),
        Ok(Err(error)) => tracing::error!(%error, "cannot run the shutdown command"),
        Err(_) => tracing::warn!("the shutdown command is still running"),
    }
}
