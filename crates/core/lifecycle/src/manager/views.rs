//! Read-only queries of the instance manager, used for the handshake with the leader, exec
//! admission, heartbeats and journal compaction.

use prism_types::{InstanceId, InstancePhase, InstanceStatus};

use super::InstanceManager;
use crate::SavedInstance;

/// Whether an instance can take an exec or a file request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExecAdmission {
    /// The instance is running, possibly in the grace period of a stop.
    Running,
    /// The instance is starting or waiting for a restart. The request can be retried.
    Starting,
    /// The instance is no longer running.
    Stopped,
    /// The node has no such instance.
    Unknown,
}

impl InstanceManager {
    /// The record of an instance.
    pub fn record(&self, id: InstanceId) -> Option<&SavedInstance> {
        self.instances.get(&id).map(|instance| &instance.record)
    }

    /// The records of all instances, including stopped ones.
    pub fn records(&self) -> impl ExactSizeIterator<Item = &SavedInstance> {
        self.instances.values().map(|instance| &instance.record)
    }

    /// The instances that are starting, running or waiting for a restart.
    pub fn active(&self) -> impl Iterator<Item = &SavedInstance> {
        self.records().filter(|record| record.is_active())
    }

    /// The instances to report in the handshake with the leader: active ones, and exits that the
    /// leader may have missed. The status is `None` while the first run is starting.
    pub fn holdings(&self) -> Vec<(InstanceId, Option<InstanceStatus>)> {
        self.records()
            .filter(|record| record.is_active() || record.exit_unconfirmed)
            .map(|record| (record.id, record.status()))
            .collect()
    }

    /// Whether an instance can take an exec or a file request.
    pub fn admission(&self, id: InstanceId) -> ExecAdmission {
        match self.record(id).map(|record| record.phase.as_ref()) {
            Some(Some(InstancePhase::Running { .. })) => ExecAdmission::Running,
            Some(None | Some(InstancePhase::Backoff { .. })) => ExecAdmission::Starting,
            Some(Some(InstancePhase::Exited(_) | InstancePhase::Gone)) => ExecAdmission::Stopped,
            None => ExecAdmission::Unknown,
        }
    }

    /// Whether the current session found instances that are unknown to the cluster.
    pub fn has_unknown(&self) -> bool {
        !self.session.unknown.is_empty()
    }
}
