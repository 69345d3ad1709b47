//! Commands on volumes.

use prism_types::{Id, Millis, Name, NodeId, Rejection};

use super::lost::LostData;
use crate::access::audit::AuditSubject;
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::{Reply, State, Subject};

/// A command on volume records. Nodes' registrations create and update the records.
#[derive(Clone, Debug)]
pub enum VolumeCommand {
    /// Abandons lost data, so that empty data can take its place. Skips data that has come back.
    Abandon(Vec<LostData>),
    /// Holds the [volumes that are behind their records](State::volumes_behind_records). The node
    /// must be connected, so that its last report is current.
    HoldOutdated(NodeId),
    /// Takes a step of an operation's transfer.
    Advance(Id, crate::TransferStep),
    /// Drains a node, and queues the moves from [`State::plan_drain`].
    DrainAndMove {
        /// The node.
        id: NodeId,
        /// How long running work may continue.
        limit: Option<Millis>,
        /// The moves, each with a new ID.
        moves: Vec<(Id, crate::OperationRequest)>,
    },
    /// Sets [`crate::VolumeRecord::removing`] before a node is asked to delete its copy.
    SetRemoving {
        /// The key and node of each copy.
        copies: Vec<(String, NodeId)>,
        /// `false` after the node has refused.
        removing: bool,
    },
}

impl AreaCommand for VolumeCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        super::decide::decide(d, self)
    }

    fn audit_subject(&self, state: &State) -> AuditSubject {
        match self {
            Self::Abandon(lost) => lost_data_subject(state, lost),
            Self::DrainAndMove { id, .. } => (Subject::Node(*id), None),
            Self::SetRemoving { .. } | Self::Advance(..) | Self::HoldOutdated(_) => {
                (Subject::Cluster, None)
            }
        }
    }
}

fn lost_data_subject(state: &State, lost: &[crate::LostData]) -> AuditSubject {
    let namespace: Option<Name> = lost.first().and_then(|lost| match &lost.source {
        crate::LostSource::Volume(key) => key.split('.').next()?.parse().ok(),
        crate::LostSource::Replica { workload, .. } => {
            Some(state.workload(*workload)?.namespace.clone())
        }
    });
    (
        namespace
            .clone()
            .map_or(Subject::Cluster, Subject::Namespace),
        namespace,
    )
}
