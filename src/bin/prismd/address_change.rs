//! Detects a change of the server's IP address. A change needs a restart, because a server only advertises
//! its address at startup.

use std::net::SocketAddr;
use std::time::Duration;

use prism_background::{CallFailure, LoopRunner};
use prism_types::ConditionKind;

use crate::notify;

const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Watches for an address change. Under systemd, which restarts the server, returns the reason to
/// exit. Otherwise raises a condition and never returns.
pub(crate) async fn watch(chosen: Option<SocketAddr>) -> String {
    let Some(chosen) = chosen else {
        return std::future::pending().await;
    };
    let key = ConditionKind::NodeMaintenance.of("advertised address");
    let (mut runner, mut previous) = (LoopRunner::on_node(key).every(POLL_INTERVAL), None);
    loop {
        runner.pause().await;
        let current = prism_daemon::replacement_address(chosen);
        // Require the same result twice, because the old address may vanish briefly during renewal.
        let change = current.filter(|_| previous == current).map(|ip| {
            format!("this machine's address changed to {ip}, but other nodes expect this server at {chosen}")
        });
        previous = current;
        let outcome = match change {
            None => Ok(()),
            Some(why) if notify::is_service() => return why,
            Some(why) => Err(CallFailure::Refused(format!(
                "{why}; restart prismd to advertise the new address"
            ))),
        };
        runner.round_blocking(|| outcome);
    }
}
