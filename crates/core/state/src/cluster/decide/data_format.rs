//! Upgrades the cluster's data format, and refuses servers that cannot read it.

use std::sync::Arc;

use prism_types::{Reason, Rejection};

use crate::decide::draft::ChangeBuilder;
use crate::{ClusterChange, DataFormat, Join, MemberRole, Reply, State, Subject};

pub(crate) fn upgrade(d: &mut ChangeBuilder<'_>) -> Reply {
    if d.meta.data_format == DataFormat::CURRENT {
        return Reply::Ok;
    }
    if d.meta.data_format == DataFormat::Legacy {
        d.push(ClusterChange::FormatUpgraded);
        // The legacy layout omits some node facts, and an unchanged registration writes nothing.
        for node in d.state.nodes.values() {
            d.push(ClusterChange::Node(Arc::clone(&node.record)));
        }
    }
    if d.meta.data_format < DataFormat::Volumes {
        // Until now the volume records were derived from the nodes' offers.
        d.changes.extend(d.state.volume_changes());
    }
    d.meta.data_format = DataFormat::CURRENT;
    // A new cluster starts in this format, so it has no upgrade to report.
    if d.meta.cluster.is_some() {
        let message = "data format upgraded; servers can no longer be downgraded".to_owned();
        d.event("cluster.upgraded", Subject::Cluster, None, message);
    }
    Reply::Ok
}

/// Workers do not read the store, so only servers are checked.
pub(crate) fn check_join(state: &State, join: &Join) -> Result<(), Rejection> {
    if join.role == MemberRole::Server && join.data_format < state.data_format() {
        let message = format!(
            "server {} is too old to read this cluster's data; upgrade it and join again; the token was not consumed",
            join.name
        );
        return Err(Rejection::new(Reason::Conflict, message));
    }
    Ok(())
}
