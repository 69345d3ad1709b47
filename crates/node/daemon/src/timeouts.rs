//! Failure detection and cooling times, and the intervals derived from them.

use std::time::Duration;

use prism_types::{LEASE, Millis};

/// How quickly the cluster detects a lost node or leader, and moves idle records out of memory.
#[derive(Clone, Copy, Debug)]
pub struct ClusterTimeouts {
    /// A node that is silent for this long is marked offline.
    pub node_lease: Millis,
    /// A leader that is silent for this long is replaced. `None` uses the store's default.
    pub election: Option<Millis>,
    /// A finished job or a sleeping agent that is idle for this long leaves memory.
    pub cool_after: Millis,
}

impl Default for ClusterTimeouts {
    fn default() -> Self {
        Self {
            node_lease: LEASE,
            election: None,
            cool_after: prism_state::CoolingPolicy::default().after,
        }
    }
}

impl ClusterTimeouts {
    /// The longest heartbeat interval that fits seven times into the node lease.
    pub(crate) fn max_heartbeat(self) -> Millis {
        Millis(self.node_lease.0 / 7)
    }

    /// The leader's lease in etcd, which grants whole seconds and by default at least two.
    pub(crate) fn etcd_lease(self) -> Option<Duration> {
        self.election
            .map(|time| Duration::from_secs(time.0.div_ceil(1_000).max(2)))
    }
}
