//! Waits for termination signals, and honours an inherited ignored SIGHUP (as under `nohup`).

/// Whether it is to outlive its terminal: started by `nohup`.
pub fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // The lowest bit is signal 1.
    ignored
        .and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
        .is_some_and(|mask| mask & 1 == 1)
}

/// Waits until this process is asked to end: by Ctrl-C, `kill`, or a window that is closed.
pub async fn ending() {
    use tokio::signal::unix::{SignalKind, signal};
    let comes = async |kind| signal(kind).ok()?.recv().await;
    tokio::select! {
        Some(()) = comes(SignalKind::interrupt()) => {}
        Some(()) = comes(SignalKind::terminate()) => {}
        Some(()) = comes(SignalKind::hangup()), if !is_hangup_ignored() => {}
        else => std::future::pending().await,
    }
}
