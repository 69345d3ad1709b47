//! Commands on apps. An app is deleted through its main workload.

use prism_spec::WorkloadSpec;
use prism_types::{Id, Name, Rejection, WorkloadId};

use super::decide;
use crate::access::audit::{AuditSubject, namespace_subject};
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::{AppRecord, ExpectedVersion, Reply, State, Subject};

/// A command on apps.
#[derive(Clone, Debug)]
pub enum AppCommand {
    /// Stores an app's record and applies all of its workloads, or changes nothing.
    Apply(Box<AppRequest>),
    /// Creates the processes that an app's code needs after a rollback, and changes no other workload.
    AddProcesses(Box<AppRequest>),
    /// Records why a push was not deployed.
    RecordError {
        /// The app's namespace.
        namespace: Name,
        /// The app.
        name: Name,
        /// The cause.
        message: String,
    },
}

/// An app, and workloads to apply for it.
#[derive(Clone, Debug)]
pub struct AppRequest {
    /// The edited record. It must still have the stored `version` and `workloads`.
    pub record: AppRecord,
    /// The workloads by process or add-on, with resolved images, volumes and secrets.
    pub workloads: Vec<(String, WorkloadSpec)>,
    /// A fresh id, from which the ids of new workloads are derived.
    pub seed: Id,
    /// Refuses the request if one of these workloads has changed since it was read.
    pub checked: Vec<(WorkloadId, ExpectedVersion)>,
}

impl AreaCommand for AppCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        match self {
            Self::Apply(request) => decide::apply(d, request),
            Self::AddProcesses(request) => decide::add_processes(d, request),
            Self::RecordError {
                namespace,
                name,
                message,
            } => decide::record_error(d, namespace, name, message),
        }
    }

    fn audit_subject(&self, _: &State) -> AuditSubject {
        match self {
            Self::Apply(request) | Self::AddProcesses(request) => {
                namespace_subject(&request.record.namespace)
            }
            Self::RecordError { .. } => (Subject::Cluster, None),
        }
    }
}
