//! Gives the node's lease to the agents that are starting.

use prism_types::{BootMs, LEASE_KILL};
use tokio::sync::{Notify, watch};

use crate::lease::boot_now;

#[derive(Default)]
pub(crate) struct StartLease {
    pub(crate) until: watch::Sender<Option<BootMs>>,
    /// Makes the session request a lease before its next heartbeat.
    pub(crate) wanted: Notify,
}

/// A start can miss a renewal, so its lease must last for a few heartbeats.
fn usable(until: Option<BootMs>) -> Option<BootMs> {
    until.filter(|until| boot_now().0 + LEASE_KILL.0 / 2 < until.0)
}

impl StartLease {
    pub(super) async fn acquire(&self) -> BootMs {
        let mut changes = self.until.subscribe();
        loop {
            let current = *changes.borrow_and_update();
            if let Some(until) = usable(current) {
                return until;
            }
            self.wanted.notify_one();
            let _sender_is_alive = changes.changed().await;
        }
    }
}
