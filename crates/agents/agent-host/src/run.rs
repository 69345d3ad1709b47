//! The state that the tasks of one run share. Locks are taken in this order: a step's name, the
//! writer permit, the directory.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::{fmt, io};

use prism_agent_files::{AgentDirectory, BlobClient, DirectoryOptions, RootLayout};
use prism_api::agent::SecretMask;
use prism_protocol::TurnStatus;
use prism_types::{AgentId, InstanceId, Millis, Reason, Rejection};
use tokio::net::UnixListener;
use tokio::sync::{Mutex, Semaphore, watch};
use tokio_util::sync::CancellationToken;

use crate::activity::RunActivity;
use crate::check_speed::CheckSpeed;
use crate::limits::RunLimits;
use crate::replay_link::ReplayLink;
use crate::stream::StreamFiles;
use crate::ticket_file::TicketFile;
use crate::tickets::RunTickets;
use crate::{LeaderLink, RunSandbox, server};

/// Describes a run to the host.
#[derive(Clone)]
pub struct RunConfig {
    /// The agent.
    pub agent: AgentId,
    /// The run's instance.
    pub instance: InstanceId,
    /// The run's fence.
    pub fence: u64,
    /// Idle time after which the run is suspended; `None` means never.
    pub idle_after: Option<Millis>,
    /// The program's user and group, unless it runs as root.
    pub owner: Option<(u32, u32)>,
    /// The user namespace of a rootless node's sandboxes.
    pub users: Option<PathBuf>,
    /// The sandbox's root, unless it is in memory. An adoption does not need it.
    pub root: Option<RootLayout>,
    /// The run's sandbox.
    pub sandbox: Arc<dyn RunSandbox>,
    /// Stores directory versions.
    pub blobs: BlobClient,
}

impl fmt::Debug for RunConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RunConfig").field(&self.instance).finish()
    }
}

pub(crate) struct HostedRun {
    pub config: RunConfig,
    pub leader: Arc<dyn LeaderLink>,
    pub mask: parking_lot::Mutex<Arc<SecretMask>>,
    pub activity: watch::Sender<RunActivity>,
    pub turn: parking_lot::Mutex<Option<TurnStatus>>,
    pub tickets: parking_lot::Mutex<RunTickets>,
    /// One permit, held by the open step that declared writes or by a save outside a step.
    pub writer: Arc<Semaphore>,
    /// Locked from a capture until its commit, so that versions commit in order.
    pub directory: Arc<Mutex<AgentDirectory>>,
    pub directory_options: DirectoryOptions,
    pub check_speed: CheckSpeed,
    /// Cleared once the directory is known to have no deferred changes.
    pub may_have_deferred: AtomicBool,
    pub command_dir: PathBuf,
    pub streams: Arc<Mutex<StreamFiles>>,
    pub reported_cpu_ms: AtomicU64,
    /// Whether the leader may stop the run for being idle.
    pub suspending: AtomicBool,
    /// Whether the idle process is frozen.
    pub frozen: AtomicBool,
    /// How long an idle process stays frozen; 0 stops it at once.
    pub keep_warm_ms: AtomicU64,
    /// Whether the servers are known to have the `replay` feature.
    pub replay_supported: AtomicBool,
    /// Whether the servers are known to have the `turns` feature.
    pub turns_supported: AtomicBool,
    /// Ends all work for the run.
    pub released: CancellationToken,
    /// Ends the work that needs a live program. A release implies it.
    pub exited: CancellationToken,
}

impl HostedRun {
    pub fn new(
        config: RunConfig,
        leader: Arc<dyn LeaderLink>,
        path: PathBuf,
        command_dir: PathBuf,
        streams: StreamFiles,
    ) -> Arc<Self> {
        let directory_options = DirectoryOptions {
            path,
            owner: config.owner,
            users: config.users.clone(),
        };
        let released = CancellationToken::new();
        Arc::new(Self {
            mask: Arc::new(SecretMask::new(config.sandbox.secret_patterns())).into(),
            config,
            leader: Arc::new(ReplayLink::new(leader)),
            activity: watch::Sender::new(RunActivity::default()),
            turn: None.into(),
            tickets: RunTickets::new(TicketFile::new(command_dir.with_file_name("ticket"))).into(),
            writer: Arc::new(Semaphore::new(1)),
            directory: Arc::new(Mutex::new(AgentDirectory::adopt(directory_options.clone()))),
            directory_options,
            check_speed: CheckSpeed::unknown(),
            may_have_deferred: AtomicBool::new(true),
            command_dir,
            streams: Arc::new(Mutex::new(streams)),
            reported_cpu_ms: AtomicU64::new(0),
            suspending: AtomicBool::new(false),
            frozen: AtomicBool::new(false),
            keep_warm_ms: AtomicU64::new(0),
            replay_supported: AtomicBool::new(false),
            turns_supported: AtomicBool::new(false),
            exited: released.child_token(),
            released,
        })
    }

    /// Starts the run's tasks. After an adoption, clients wait until the open steps are known.
    pub fn serve(self: Arc<Self>, listener: UnixListener, limits: RunLimits, adopted: bool) {
        let exited = self.exited.clone();
        prism_spawn::task(exited.run_until_cancelled_owned(async move {
            if adopted {
                self.adopt_steps().await;
                self.adopt_freeze().await;
                self.adopt_commands().await;
                let names = Vec::from_iter(self.activity.borrow().steps.keys().cloned());
                for name in names {
                    self.start_timer(&name);
                }
            }
            tokio::join!(
                server::accept(&self, listener, limits),
                self.monitor_cpu(),
                self.monitor_files(),
                self.monitor_idleness()
            );
        }));
    }

    pub async fn wait_until(&self, condition: impl FnMut(&RunActivity) -> bool) {
        let mut changes = self.activity.subscribe();
        drop(changes.wait_for(condition).await);
    }

    /// Applies `undo` when the guard is dropped, which includes a client's disconnect.
    pub fn on_drop<F: FnMut(&mut RunActivity)>(&self, undo: F) -> ActivityGuard<'_, F> {
        ActivityGuard { run: self, undo }
    }
}

pub(crate) struct ActivityGuard<'a, F: FnMut(&mut RunActivity)> {
    run: &'a HostedRun,
    undo: F,
}

impl<F: FnMut(&mut RunActivity)> Drop for ActivityGuard<'_, F> {
    fn drop(&mut self) {
        self.run.activity.send_modify(&mut self.undo);
    }
}

/// Runs `work` on a blocking thread. The work continues if the future is dropped.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match prism_spawn::blocking(work).await {
        Ok(value) => value,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down and will drop this task.
        Err(_) => std::future::pending().await,
    }
}

pub(crate) async fn until_cancelled<T>(
    token: &CancellationToken,
    work: impl Future<Output = Result<T, Rejection>>,
) -> Result<T, Rejection> {
    token
        .run_until_cancelled(work)
        .await
        .ok_or_else(interrupted)?
}

pub(crate) fn interrupted() -> Rejection {
    Rejection::unknown(
        Reason::Lost,
        "the node stopped serving this run; resend the call",
    )
}

pub(crate) fn io_error(action: &'static str) -> impl Fn(io::Error) -> Rejection {
    move |error| Rejection::new(Reason::Internal, format!("cannot {action}: {error}"))
}
