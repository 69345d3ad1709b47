//! The events that drive the instance manager, the state machine for a node's instances. A *run* is
//! one start of an instance, up to its exit.

use std::collections::{BTreeMap, BTreeSet};

use prism_spec::{ImageRef, InstanceOrder};
use prism_types::{BootMs, DriverStatus, InstanceId, RunReport, TimeMs};

use crate::PortScan;

/// The current time on both of a node's clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeTime {
    /// The monotonic clock, for timers.
    pub boot: BootMs,
    /// The wall clock, for reports and saved records.
    pub wall: TimeMs,
}

/// The state of a run according to its driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObservedRun {
    /// The run has started.
    Running {
        /// Start time.
        since: TimeMs,
    },
    /// The run has finished or failed to start.
    Exited(RunReport),
}

impl ObservedRun {
    pub(crate) fn started(&self) -> TimeMs {
        match self {
            Self::Running { since } => *since,
            Self::Exited(report) => report.started,
        }
    }
}

/// An unreleased run in a driver's inventory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InventoryEntry {
    /// The state of the run, with the same start time as in its events.
    pub run: ObservedRun,
    /// The generation that the run was started with, if the runtime records it.
    pub generation: Option<u64>,
}

/// An event that the instance manager reacts to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The leader's desired state for one instance.
    Order(InstanceOrder),
    /// A session with the leader has opened. Its first [`Input::Order`] for each instance is
    /// accepted regardless of generation.
    SessionOpened,
    /// Completes the handshake with the instances that should be on this node: either the leader's
    /// desired list, or the instances that the node reported minus those that the leader rejected.
    /// All other instances are stopped and keep their files.
    Wanted(BTreeSet<InstanceId>),
    /// Instances that are not in [`Input::Wanted`] but that the cluster still has a record of.
    Kept(Vec<InstanceId>),
    /// The session has ended.
    SessionClosed,
    /// The retention time of an instance marked as unknown has passed. Deletes the instance if it
    /// is still unknown.
    UnknownExpired(InstanceId),
    /// A `Start` in flight has created the disk and is about to start the run. Optional if there
    /// is no image to pin.
    Prepared {
        /// The instance.
        id: InstanceId,
        /// The exact image that the disk is based on, which later starts must use.
        pinned_image: Option<ImageRef>,
    },
    /// The instance's operation in flight has finished.
    Completed {
        /// The instance.
        id: InstanceId,
        /// The error of a `Start` becomes the detail of a `start_failed` report.
        result: Result<(), String>,
    },
    /// Completes a `Start` that could not get its image, in place of [`Input::Completed`].
    PullFailed {
        /// The instance.
        id: InstanceId,
        /// The detail of the report.
        error: String,
    },
    /// A driver that was unreachable at startup has listed its runs.
    DriverRecovered {
        /// The driver's kinds.
        kinds: Vec<String>,
        /// Its unreleased runs.
        runs: BTreeMap<InstanceId, ObservedRun>,
    },
    /// A driver's complete list of runs. Drift from the node's records is repaired once two
    /// consecutive inventories show it.
    Inventory {
        /// The driver's kinds.
        kinds: Vec<String>,
        /// Its unreleased runs.
        runs: BTreeMap<InstanceId, InventoryEntry>,
    },
    /// An event from a driver.
    Observed {
        /// The instance.
        id: InstanceId,
        /// The state of its run.
        run: ObservedRun,
    },
    /// The driver reported the status of the current run.
    DriverStatus {
        /// The instance.
        id: InstanceId,
        /// The state of its guest.
        status: DriverStatus,
    },
    /// The files of a stopped sandbox have arrived from another node, with its record there.
    MovedIn(Box<crate::SavedInstance>),
    /// A health probe has finished.
    Probed {
        /// The instance.
        id: InstanceId,
        /// The token of the `Probe` effect.
        token: u64,
        /// The error is shown to users as the health detail.
        result: Result<(), String>,
    },
    /// A health probe was inconclusive, because the instance's driver is unreachable.
    ProbeSkipped {
        /// The instance.
        id: InstanceId,
        /// The token of the `Probe` effect.
        token: u64,
    },
    /// A port scan has finished.
    PortsScanned {
        /// The instance.
        id: InstanceId,
        /// The token of the `ScanPorts` effect.
        token: u64,
        /// The result.
        scan: PortScan,
    },
    /// The current run has opened a port. If it is not ready yet, its port scan and health probe
    /// run at once.
    Listening(InstanceId),
    /// The `network` rules blocked these destinations. Some may be known already.
    Blocked(InstanceId, Vec<String>),
    /// The current run has lost its link to the service network. Restarts a workload's instance
    /// whatever its restart policy.
    LinkLost(InstanceId),
    /// Asks to pause (`true`) or resume the current run. The request is finished when the record
    /// has no `pause_target`.
    SetPaused(InstanceId, bool),
    /// Fires the timers that are due.
    Tick,
}
