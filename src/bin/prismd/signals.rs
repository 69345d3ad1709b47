//! Handles SIGINT, SIGTERM and SIGHUP.

use tokio::signal::unix::{Signal, SignalKind, signal};

fn listen(kind: SignalKind) -> Option<Signal> {
    let warn = |e: &std::io::Error| {
        tracing::warn!(error = %e, ?kind, "cannot install a signal handler; this signal will kill prismd without a graceful shutdown");
    };
    signal(kind).inspect_err(warn).ok()
}

/// SIGHUP, as logrotate sends it, ends nothing from now on.
pub(crate) fn outlive_hangups() {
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

/// Signals that ask for the end; what comes from the moment it listens is not lost.
pub(crate) struct ShutdownSignals([Option<Signal>; 3]);

impl ShutdownSignals {
    /// `with_terminal`: it ends when its terminal is closed too, unless that is ignored, as under `nohup`.
    pub(crate) fn listen(with_terminal: bool) -> Self {
        let hangup =
            (with_terminal && !prism_cli::signals::is_hangup_ignored()).then(SignalKind::hangup);
        Self([
            listen(SignalKind::interrupt()),
            listen(SignalKind::terminate()),
            hangup.and_then(listen),
        ])
    }

    pub(crate) async fn asked(&mut self) {
        let one = async |signal: &mut Option<Signal>| match signal {
            Some(signal) => drop(signal.recv().await),
            None => std::future::pending().await,
        };
        let [interrupt, terminate, hangup] = &mut self.0;
        tokio::select! {
            () = one(interrupt) => {}
            () = one(terminate) => {}
            () = one(hangup) => {}
        }
        crate::runs_beside::signal();
    }
}
