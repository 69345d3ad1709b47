//! Detects a change of the server's IP address. A change needs a restart, because a server only advertises
//! its address at startup.

use std::net::SocketAddr;
use std::time::Duration;

use crate::notify;

const LOOK: Duration = Duration::from_secs(3);

/// Answers why the server is to end, where systemd will start it again; elsewhere it warns, and never answers.
pub(crate) async fn watch(chosen: Option<SocketAddr>) -> String {
    let Some(chosen) = chosen else {
        return std::future::pending().await;
    };
    let (mut before, mut told) = (None, None);
    loop {
        tokio::time::sleep(LOOK).await;
        let now = prism_daemon::replacement_address(chosen);
        // Twice the same: the old one may be gone only while it is renewed.
        let settled = now.filter(|_| before == now);
        before = now;
        let Some(ip) = settled.filter(|ip| told != Some(*ip)) else {
            continue;
        };
        let why = format!(
            "this machine's address changed to {ip}, but other nodes expect this server at {chosen}"
        );
        if notify::is_service() {
            return why;
        }
        tracing::warn!("{why}; restart prismd to advertise the new address");
        told = Some(ip);
    }
}
