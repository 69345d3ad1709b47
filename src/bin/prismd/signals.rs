//! Handles SIGINT, SIGTERM and SIGHUP.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// Set by a Ctrl-C during the shutdown.
pub(crate) static HURRY: AtomicBool = AtomicBool::new(false);

/// A wrapper that forwards signals can deliver one Ctrl-C twice within this time.
const DUPLICATE_WINDOW: Duration = Duration::from_millis(250);

async fn hurry_on_interrupt() {
    tokio::time::sleep(DUPLICATE_WINDOW).await;
    if let Some(mut interrupts) = listen(SignalKind::interrupt())
        && interrupts.recv().await.is_some()
    {
        HURRY.store(true, Ordering::Relaxed);
    }
}

fn listen(kind: SignalKind) -> Option<Signal> {
    let warn = |e: &std::io::Error| {
        tracing::warn!(error = %e, ?kind, "cannot install a signal handler; this signal will kill prismd without a graceful shutdown");
    };
    signal(kind).inspect_err(warn).ok()
}

/// Ignores SIGHUP from now on, because tools such as logrotate send it.
pub(crate) fn ignore_hangups() {
    let Some(mut hangups) = listen(SignalKind::hangup()) else {
        return;
    };
    tokio::spawn(async move {
        while hangups.recv().await.is_some() {
            tracing::info!(
                "ignoring SIGHUP; certificates reload automatically, and configuration changes need a restart"
            );
        }
    });
}

/// The signals that request shutdown. None is lost once this value exists.
pub(crate) struct ShutdownSignals([Option<Signal>; 3]);

impl ShutdownSignals {
    /// Installs the handlers. With `with_terminal`, SIGHUP also requests shutdown, unless it is
    /// ignored as under `nohup`.
    pub(crate) fn listen(with_terminal: bool) -> Self {
        let hangup =
            (with_terminal && !prism_cli::signals::is_hangup_ignored()).then(SignalKind::hangup);
        Self([
            listen(SignalKind::interrupt()),
            listen(SignalKind::terminate()),
            hangup.and_then(listen),
        ])
    }

    pub(crate) async fn requested(&mut self) {
        let receive = async |signal: &mut Option<Signal>| match signal {
            Some(signal) => drop(signal.recv().await),
            None => std::future::pending().await,
        };
        let [interrupt, terminate, hangup] = &mut self.0;
        tokio::select! {
            () = receive(interrupt) => {}
            () = receive(terminate) => {}
            () = receive(hangup) => {}
        }
        tokio::spawn(hurry_on_interrupt());
        crate::local_runs::signal();
    }
}
