//! The actions that the instance manager asks its executor to take.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_spec::{HealthProbe, ImageRef, InstanceSpec};
use prism_types::{DriftReport, InstanceId, InstanceStatus, Millis};

use crate::SavedInstance;

/// The arguments of one start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartRequest {
    /// The instance.
    pub id: InstanceId,
    /// Generation of the current order.
    pub generation: u64,
    /// The spec as the leader sent it.
    pub spec: Arc<InstanceSpec>,
    /// Whether to create the disk, replacing the remains of any interrupted attempt.
    pub fresh: bool,
    /// The image from an earlier [`crate::Input::Prepared`].
    pub pinned_image: Option<ImageRef>,
}

/// An action for the executor. [`crate::InstanceManager::record`] returns the spec, and thus the
/// driver, of an instance with an operation in flight.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Write the record to the journal, replacing the instance's previous record.
    Save(SavedInstance),
    /// Operation: stage attachments, prepare the disk and start a run.
    Start(StartRequest),
    /// A hint that the `Start` in flight is no longer needed and may fail early.
    CancelStart(InstanceId),
    /// Operation: drain and stop the run. May complete before or after the run exits.
    Stop {
        /// The instance.
        id: InstanceId,
        /// Time before the run is killed.
        grace: Millis,
    },
    /// Operation: pause (`true`) or resume the run. A failure is not retried.
    SetPaused(InstanceId, bool),
    /// Operation: after a run or a failed start, free its GPUs, secrets and channels, and let the
    /// driver forget the run. The disk stays.
    Release(InstanceId),
    /// Operation: remove everything that the instance has on the node, if anything.
    Destroy(InstanceId),
    /// Remove the instance from the journal.
    Forget(InstanceId),
    /// Run a health probe and answer with [`crate::Input::Probed`]. May overlap an operation.
    Probe {
        /// The instance.
        id: InstanceId,
        /// Identifies this probe among those of the instance.
        token: u64,
        /// The test to run.
        probe: HealthProbe,
        /// Abort the probe after this time. The manager then counts a failure without an answer.
        timeout: Millis,
    },
    /// Scan the workload's declared TCP ports and those in the record, request the pages that
    /// need an answer, and reply with [`crate::Input::PortsScanned`]. May overlap an operation.
    ScanPorts {
        /// The instance.
        id: InstanceId,
        /// Identifies this scan among those of the instance.
        token: u64,
        /// Whether to include all other ports on which services can reach the instance.
        discover: bool,
    },
    /// Send a status to the leader. Emitted only during a session.
    Report {
        /// The instance.
        id: InstanceId,
        /// Its status.
        status: InstanceStatus,
    },
    /// Exactly these instances are unknown to the cluster. Track how long each has been unknown,
    /// and send [`crate::Input::UnknownExpired`] after the retention time.
    MarkUnknown(BTreeSet<InstanceId>),
    /// Stop and release a run that has no record. Has no completion.
    RemoveOrphan(InstanceId),
    /// Report a repair to the leader. Also emitted without a session.
    Drift(DriftReport),
}
