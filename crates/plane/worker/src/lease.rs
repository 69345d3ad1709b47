//! The node's lease for single-instance tasks and agents, counted from the last request that a
//! leader acknowledged. The runtime kills these runs at expiry even if this process has died. The
//! lease does not identify the leader.

use prism_runtime::BootMs;
use prism_types::LEASE_KILL;
use rustix::time::{ClockId, clock_gettime};

/// The moment now.
pub(crate) fn boot_now() -> BootMs {
    let now = clock_gettime(ClockId::Boottime);
    BootMs::of(now.tv_sec, now.tv_nsec)
}

/// Until when.
#[derive(Debug, Default)]
pub struct Lease(Option<BootMs>);

impl Lease {
    /// The question that was sent then is answered. Answers until when runs may live now.
    pub fn renewed(&mut self, sent: BootMs, now: BootMs) -> BootMs {
        // Nothing was sent in the future.
        let until = BootMs(sent.min(now).0 + LEASE_KILL.0);
        let latest = self.0.map_or(until, |before| before.max(until));
        self.0 = Some(latest);
        latest
    }

    /// Until when a run may live that begins now; `None` if none may begin.
    pub fn at(&self, now: BootMs) -> Option<BootMs> {
        self.0.filter(|until| now < *until)
    }
}
