//! Steers workloads away from nodes above 80% utilisation. High CPU, memory or disk use lowers a
//! node's preference, but only a nearly full disk excludes it. The node itself rejects work under
//! memory pressure, at a threshold that its operator sets.

use prism_state::NodeMismatch;
use prism_types::FailureCause;

use crate::explain::format_bytes;

const THRESHOLD: f64 = 0.8;

/// A disk with this many free bytes does not block workloads, however full it is.
const DISK_FREE_MIN: u64 = 2 << 30;

/// A node's measured usage. Unknown values count as idle.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Utilization {
    cpu: f64,
    memory: f64,
    disk: f64,
    disk_free: u64,
}

impl Utilization {
    /// Takes the CPU usage from 0 to 1, and the used and total bytes of memory and disk.
    pub fn new(cpu: Option<f64>, memory: Option<(u64, u64)>, disk: Option<(u64, u64)>) -> Self {
        let share = |bytes: Option<(u64, u64)>| match bytes {
            Some((used, total)) if total > 0 => used as f64 / total as f64,
            _ => 0.0,
        };
        Self {
            cpu: cpu.unwrap_or(0.0),
            memory: share(memory),
            disk: share(disk),
            disk_free: disk.map_or(0, |(used, total)| total.saturating_sub(used)),
        }
    }

    /// Whether the disk is too full for new workload instances.
    pub fn is_disk_low(&self) -> bool {
        self.disk > THRESHOLD && self.disk_free < DISK_FREE_MIN
    }

    /// Whether workloads should prefer other nodes.
    pub(crate) fn is_busy(&self) -> bool {
        self.cpu.max(self.memory).max(self.disk) > THRESHOLD
    }

    pub(crate) fn rejection_reason(&self) -> Option<NodeMismatch> {
        self.is_disk_low().then(|| {
            let message = format!(
                "is under disk pressure ({:.0}% used, {} free; workloads need at most {:.0}% used or {} free)",
                self.disk * 100.0,
                format_bytes(self.disk_free),
                THRESHOLD * 100.0,
                format_bytes(DISK_FREE_MIN)
            );
            NodeMismatch::new(FailureCause::NodePressure, message)
        })
    }
}
