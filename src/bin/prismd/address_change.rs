//! Detects a change of the server's IP address. A change needs a restart, because a server only advertises
//! its address at startup.

use std::net::SocketAddr;
use std::time::Duration;

use crate::notify;

const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Watches for an address change. Under systemd, which restarts the server, returns the reason to
/// exit. Otherwise logs a warning and never returns.
pub(crate) async fn watch(chosen: Option<SocketAddr>) -> String {
    let Some(chosen) = chosen else {
        return std::future::pending().await;
    };
    let (mut previous, mut warned) = (None, None);
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let current = prism_daemon::replacement_address(chosen);
        // Require the same result twice, because the old address may vanish briefly during renewal.
        let stable = current.filter(|_| previous == current);
        previous = current;
        let Some(ip) = stable.filter(|ip| warned != Some(*ip)) else {
            continue;
        };
        let why = format!(
            "this machine's address changed to {ip}, but other nodes expect this server at {chosen}"
        );
        if notify::is_service() {
            return why;
        }
        tracing::warn!("{why}; restart prismd to advertise the new address");
        warned = Some(ip);
    }
}
