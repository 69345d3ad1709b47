//! Commands on stacks.

use prism_types::{Name, Rejection};

use super::decide;
use crate::access::audit::{AuditSubject, namespace_subject};
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::{Reply, State, Subject};

/// A command on stacks.
#[derive(Clone, Debug)]
pub enum StackCommand {
    /// Creates or updates a stack and all of its workloads, or changes nothing.
    Apply(Box<crate::StackRequest>),
    /// Changes one service without its Compose file.
    EditService(Box<crate::ServiceEditRequest>),
    /// Deletes a stack's workloads. Its record and secrets go with the last of them.
    Delete {
        /// The stack's namespace.
        namespace: Name,
        /// The stack.
        name: Name,
        /// Whether its volumes are to be removed too.
        volumes: bool,
    },
    /// Records why a redeploy failed before it could be applied.
    RecordError {
        /// The stack's namespace.
        namespace: Name,
        /// The stack.
        name: Name,
        /// The cause.
        message: String,
    },
}

impl AreaCommand for StackCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        match self {
            Self::Apply(request) => decide::apply(d, request),
            Self::EditService(request) => decide::edit_service(d, request),
            Self::Delete {
                namespace,
                name,
                volumes,
            } => decide::delete(d, namespace, name, *volumes),
            Self::RecordError {
                namespace,
                name,
                message,
            } => decide::record_error(d, namespace, name, message),
        }
    }

    fn audit_subject(&self, _: &State) -> AuditSubject {
        match self {
            Self::Apply(request) => namespace_subject(&request.spec.namespace),
            Self::EditService(request) => (
                Subject::Workload(request.id),
                Some(request.spec.instance.namespace.clone()),
            ),
            Self::Delete { namespace: of, .. } => namespace_subject(of),
            Self::RecordError { .. } => (Subject::Cluster, None),
        }
    }
}
