//! The route that previews effects on stored data, and the parameter that accepts a loss.

use prism_types::Noun;

use crate::DataImpactPreview;
use crate::route::{Op, Param, ParamKind};
use crate::row::{WITHIN, get, param};

pub(super) const ACCEPT_DATA_LOSS: Param = param(
    "accept_data_loss",
    ParamKind::Flag,
    "Proceed even if the change deletes, overwrites or abandons stored data. Otherwise it fails with status 409 and `details.data_impact`",
);

const OPERATIONS: &[&str] = &[
    Op::NodeDrain.name(),
    Op::NodeRemove.name(),
    Op::PeerRemove.name(),
    Op::PoolRemove.name(),
    Op::WorkloadDelete.name(),
    Op::WorkloadScale.name(),
    Op::WorkloadRollback.name(),
    Op::StackDelete.name(),
    Op::VolumeRemove.name(),
    Op::SandboxDelete.name(),
    Op::SnapshotDelete.name(),
    Op::JobRemove.name(),
    Op::SweepRemove.name(),
    Op::AgentDelete.name(),
    Op::AgentTypeDelete.name(),
    Op::NamespaceRemove.name(),
];

declare_routes! {
    /// Show what an operation would do to stored data; needs the right to that operation
    DataImpactGet() -> DataImpactPreview = get("/api/v1/data-impact", Noun::Explain)
        .for_any_token()
        .query(&[
            param(
                "operation",
                ParamKind::Choice(OPERATIONS),
                "Operation to preview; required",
            )
            .required(),
            param(
                "name",
                ParamKind::Text,
                "Name or ID in the operation's path; required",
            ),
            WITHIN,
            param(
                "volumes",
                ParamKind::Flag,
                "Whether a workload or stack is deleted with its volumes",
            ),
            param(
                "node",
                ParamKind::Text,
                "Node whose copy of a volume is deleted",
            ),
            param(
                "replicas",
                ParamKind::Integer(u32::MAX as u64),
                "Number of replicas to scale to",
            ),
            param(
                "revision",
                ParamKind::Integer(1 << 53),
                "Revision to roll back to. Default: the previous one",
            ),
        ]);
}
