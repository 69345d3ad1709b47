//! Waits for termination signals, and honours an inherited ignored SIGHUP (as under `nohup`).

/// Whether SIGHUP is ignored, as under `nohup`.
pub fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // The lowest bit is signal 1.
    ignored
        .and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
        .is_some_and(|mask| mask & 1 == 1)
}

/// Waits for SIGINT, SIGTERM, or SIGHUP unless that is ignored.
pub async fn termination() {
    use tokio::signal::unix::{SignalKind, signal};
    let receive = async |kind| signal(kind).ok()?.recv().await;
    tokio::select! {
        Some(()) = receive(SignalKind::interrupt()) => {}
        Some(()) = receive(SignalKind::terminate()) => {}
        Some(()) = receive(SignalKind::hangup()), if !is_hangup_ignored() => {}
        else => std::future::pending().await,
    }
}
