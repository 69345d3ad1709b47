//! Commands about other clusters.

use std::sync::Arc;

use prism_types::{JobId, JobState, Name, Reason, Rejection, TimeMs};

use super::{ClusterRecord, CopyKey};
use crate::access::audit::AuditSubject;
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::{BestTrial, Reply, State, Subject};

/// A command about another cluster, or about a job that runs on one.
///
/// Commands with a [`CopyKey`] do nothing once the job has moved on from that copy.
#[derive(Clone, Debug, PartialEq)]
pub enum FederationCommand {
    /// Adds a cluster or replaces its settings. The times in `record` are ignored.
    PutCluster {
        /// The settings.
        record: Box<ClusterRecord>,
        /// The encrypted token.
        sealed_token: Vec<u8>,
    },
    /// Removes a cluster.
    RemoveCluster {
        /// The cluster.
        name: Name,
        /// Abandons its active jobs instead of refusing.
        force: bool,
    },
    /// Moves a job that has waited too long.
    Overflow {
        /// The job.
        job: JobId,
        /// Its destination.
        cluster: Name,
    },
    /// The other cluster accepted the job under this ID.
    Accepted(CopyKey, JobId),
    /// A call for the job failed for this reason, and will be repeated.
    Delayed(CopyKey, String),
    /// The other cluster refused the job, with this message.
    Refused(CopyKey, String),
    /// The other cluster no longer has the job.
    Lost(CopyKey),
    /// The job's `rerun_after` has passed while its cluster was silent.
    Rerun(CopyKey),
    /// The job's status on the other cluster.
    Report(CopyKey, Box<RemoteReport>),
    /// The other cluster has paused or resumed the job.
    PauseDelivered(CopyKey, bool),
    /// The other cluster has requeued some of the job's tasks.
    Retried(CopyKey),
    /// A cluster has been silent since a time and for a reason, or answers again.
    SetSilence(Name, Option<(TimeMs, String)>),
    /// The other cluster has deleted the job's secrets.
    SecretsRemoved(CopyKey),
    /// The other cluster has deleted an abandoned copy.
    CopyRemoved(CopyKey),
    /// A command about a workload or stack on another cluster.
    Service(super::SentCommand),
}

/// A job's status as the cluster that runs it reports it.
#[derive(Clone, Debug, PartialEq)]
pub struct RemoteReport {
    /// The run's generation from before the status was requested.
    pub generation: u32,
    /// State of the job.
    pub state: JobState,
    /// Number of tasks in each state.
    pub counts: Vec<(prism_types::TaskState, u32)>,
    /// When its first task was placed, by that cluster's clock.
    pub started: Option<TimeMs>,
    /// Why it was cancelled.
    pub reason: Option<Reason>,
    /// The job's message.
    pub message: String,
    /// A sweep's best beam, with its point as JSON.
    pub best: Option<(BestTrial, Arc<str>)>,
}

impl AreaCommand for FederationCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        super::decide::decide(d, self)
    }

    fn audit_subject(&self, state: &State) -> AuditSubject {
        let sent = match self {
            Self::Service(super::SentCommand::Claim(sent)) => Some(&**sent),
            Self::Service(super::SentCommand::Remove { id, .. }) => state.sent_service(*id),
            _ => None,
        };
        sent.map_or((Subject::Cluster, None), |it| {
            (Subject::Workload(it.id), Some(it.namespace.clone()))
        })
    }
}
