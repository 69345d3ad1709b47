//! Commands on builds.

use std::sync::Arc;

use prism_spec::InstanceSpec;
use prism_types::{Id, InstanceId, NodeId, Rejection};

use super::{decide, steps};
use crate::access::audit::{AuditSubject, namespace_subject};
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::{BuildSummary, ImagePublication, Reply, State, Subject};

/// A requested build.
#[derive(Clone, Debug)]
pub struct NewBuild {
    /// A new ID.
    pub id: Id,
    /// The image's name with its tag.
    pub name: String,
    /// The node to build on.
    pub node: NodeId,
    /// The namespace, and the access and limits that the steps request.
    pub template: InstanceSpec,
}

/// The end of a build.
#[derive(Clone, Debug)]
pub struct BuildReport {
    /// The stored image, or the reason for the failure.
    pub result: Result<ImagePublication, Rejection>,
    /// The build's counters.
    pub summary: BuildSummary,
    /// The end of the log, which the state machine does not interpret.
    pub log: Option<String>,
}

/// A command on builds.
#[derive(Clone, Debug)]
pub enum BuildCommand {
    /// Accepts a build. The reply is [`Reply::OperationCreated`].
    Create(Box<NewBuild>),
    /// Starts a `RUN` step on the build's node. The rejection is retryable if waiting can help.
    StartStep(Id, InstanceId, Arc<InstanceSpec>),
    /// Deletes the instance of the current step.
    EndStep(Id),
    /// Cancels a build, unless it has finished.
    Cancel(Id),
    /// Finishes a build and publishes its image. A cancelled build only gains its log.
    Finish(Id, Box<BuildReport>),
}

impl AreaCommand for BuildCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        match self {
            Self::Create(new) => decide::create(d, new),
            Self::StartStep(id, instance, spec) => steps::start(d, *id, *instance, spec),
            Self::EndStep(id) => steps::end(d, *id),
            Self::Cancel(id) => decide::cancel(d, *id),
            Self::Finish(id, report) => decide::finish(d, *id, report),
        }
    }

    fn audit_subject(&self, state: &State) -> AuditSubject {
        match self {
            Self::Create(new) => namespace_subject(&new.template.namespace),
            Self::StartStep(id, ..)
            | Self::EndStep(id)
            | Self::Cancel(id)
            | Self::Finish(id, _) => state.build(*id).map_or((Subject::Cluster, None), |it| {
                namespace_subject(&it.namespace)
            }),
        }
    }
}
