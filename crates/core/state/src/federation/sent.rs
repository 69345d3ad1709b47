//! The home records of workloads and stacks that run on another cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use prism_types::{Name, Reason, Rejection, TimeMs, WorkloadId};
use serde::{Deserialize, Serialize};

use crate::State;

/// Label that a sent workload or stack carries on the other cluster. Its value is [`SentService::id`].
pub const HOME_SERVICE_LABEL: &str = "prism.home-service";

/// The kind of work that was sent to another cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SentKind {
    /// One workload.
    Workload,
    /// A stack with all its services.
    Stack,
}

/// The progress of the removal of sent work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SentPhase {
    /// No removal was requested.
    Active,
    /// The other cluster has not confirmed the removal yet.
    Removing {
        /// Whether the volumes are deleted too.
        volumes: bool,
    },
    /// Only volumes remain there. The record lets a later apply use them again.
    Removed,
}

/// The names on the other cluster that belong to the sent work. Each is committed before its use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentClaims {
    /// Exported secrets by their names here, with the version that was last delivered.
    pub secrets: Vec<(String, Option<TimeMs>)>,
    /// Named volumes.
    pub volumes: BTreeSet<Name>,
    /// Workloads, whose names identify the volumes that their images declare.
    pub workloads: BTreeSet<Name>,
}

impl SentClaims {
    /// Whether the claims include a volume of this name.
    pub fn covers_volume(&self, volume: &str) -> bool {
        self.volumes.iter().any(|it| it.as_str() == volume)
            || self
                .workloads
                .iter()
                .any(|it| prism_spec::is_image_volume_of(it, volume))
    }
}

/// The last report of the other cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentStatus {
    /// The API's view as JSON, without instances or specs.
    pub view: String,
    /// The workloads' IDs there, with their names. Empty before the first report.
    pub workloads: Vec<(WorkloadId, Name)>,
    /// Whether the cluster no longer has the work, or not yet.
    pub is_missing: bool,
    /// The volumes that only this work mounted, by name, with their `since` times there. The time
    /// distinguishes a volume from a later one of the same name.
    #[serde(default)]
    pub volumes: BTreeMap<String, TimeMs>,
}

/// `sent-services/ID`: a workload or stack that may exist on another cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentService {
    /// Marks the work there as this record's.
    pub id: WorkloadId,
    /// A workload or a stack.
    pub kind: SentKind,
    /// Namespace here.
    pub namespace: Name,
    /// The name on both clusters.
    pub name: Name,
    /// The other cluster.
    pub cluster: Name,
    /// Namespace there.
    pub remote_namespace: Name,
    /// The state of its removal.
    pub phase: SentPhase,
    /// The names that it uses there.
    pub claims: SentClaims,
    /// The last report.
    pub status: SentStatus,
    /// Since when there has been no report, and why.
    pub unknown: Option<(TimeMs, String)>,
}

impl fmt::Display for SentService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            SentKind::Workload => write!(f, "workload {}", self.name),
            SentKind::Stack => write!(f, "stack {}", self.name),
        }
    }
}

impl SentService {
    /// Name on the other cluster of the secret at `position` in the claims.
    pub fn secret_name(&self, position: usize) -> String {
        format!("sent.{}.{position}", self.id)
    }

    /// The refusal to apply the same name to a different cluster.
    pub fn cannot_move(&self) -> Rejection {
        let cluster = &self.cluster;
        let message = format!(
            "{self} runs on cluster {cluster} and cannot move; apply it to cluster {cluster}, or remove it first"
        );
        Rejection::new(Reason::Conflict, message)
    }
}

/// A command about a [`SentService`].
#[derive(Clone, Debug, PartialEq)]
pub enum SentCommand {
    /// Stores a new record, or the claims of an active one.
    Claim(Box<SentService>),
    /// Records a report, or why there is none.
    Report(WorkloadId, Result<SentStatus, String>),
    /// Requests the removal.
    Remove {
        /// The record.
        id: WorkloadId,
        /// Whether the volumes are deleted too.
        volumes: bool,
    },
    /// The other cluster has neither the work nor its secrets.
    Removed {
        /// The record.
        id: WorkloadId,
        /// Whether claimed volumes remain there.
        has_volumes: bool,
    },
}

impl State {
    /// The workloads and stacks that may exist on other clusters.
    pub fn sent_services(&self) -> impl Iterator<Item = &SentService> {
        let all = self.federation.services.values();
        all.filter(|it| it.phase != SentPhase::Removed)
    }

    /// The records of removed work that left volumes on other clusters.
    pub fn removed_sent_services(&self) -> impl Iterator<Item = &SentService> {
        let all = self.federation.services.values();
        all.filter(|it| it.phase == SentPhase::Removed)
    }

    /// Looks up one of [`Self::sent_services`] by ID.
    pub fn sent_service(&self, id: WorkloadId) -> Option<&SentService> {
        let found = self.federation.services.get(&id);
        found.filter(|it| it.phase != SentPhase::Removed)
    }

    /// Looks up one of [`Self::sent_services`] by name.
    pub fn sent_named(
        &self,
        kind: SentKind,
        namespace: &Name,
        name: &Name,
    ) -> Option<&SentService> {
        self.sent_services()
            .find(|it| it.kind == kind && it.name == *name && it.namespace == *namespace)
    }
}
