//! Records the databases of an app's replicas, and sets a replica aside instead of deleting it.

use prism_types::{DesiredState, InstanceId, OwnDatabase, Reason, Rejection};

use super::replica::known;
use crate::decide::draft::ChangeBuilder;
use crate::instances::decide::instance;
use crate::{InstanceRecord, Reply, SetAside};

pub(crate) fn record(
    d: &mut ChangeBuilder<'_>,
    id: InstanceId,
    databases: &[OwnDatabase],
    may_change: bool,
) -> Result<Reply, Rejection> {
    let old = known(d.state, id)?;
    // The answer predates the program's exit, and some programs write their database as they stop.
    if may_change && databases.is_empty() && old.state.is_final() {
        return Ok(Reply::Ok);
    }
    let record = InstanceRecord {
        databases: Some(databases.into()),
        ..old.clone()
    };
    instance::store(d, record);
    Ok(Reply::Ok)
}

/// Stops a replica and frees its slot. Its node is asked for its databases once it has stopped.
pub(crate) fn set_aside(d: &mut ChangeBuilder<'_>, old: &InstanceRecord, why: &str) {
    if old.set_aside.is_some() {
        return;
    }
    let record = InstanceRecord {
        set_aside: Some(SetAside::Kept),
        // An offline node cannot report a known database again.
        databases: old.databases.clone().filter(|it| !it.is_empty()),
        ..old.clone()
    };
    if record.state.is_final() {
        let record = instance::with_desired(d, &record, DesiredState::Stopped);
        instance::send_order(d, &record);
        instance::store(d, record);
    } else {
        instance::stop(d, &record, Some(Reason::Cancelled), why);
    }
}

pub(crate) fn release(d: &mut ChangeBuilder<'_>, id: InstanceId) -> Result<Reply, Rejection> {
    let state = d.state;
    let old = known(state, id)?;
    if let Some(workload) = state.workload_of(old).filter(|_| old.set_aside.is_some()) {
        let revision = workload.revision;
        let record = InstanceRecord {
            set_aside: Some(SetAside::Released { revision }),
            ..old.clone()
        };
        instance::store(d, record);
    }
    Ok(Reply::Ok)
}
