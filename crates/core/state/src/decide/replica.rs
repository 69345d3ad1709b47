//! Creates and deletes workload instances for the workload controller.

use std::sync::Arc;

use prism_types::{DesiredState, InstanceId, NodeId, Reason, Rejection, WorkloadId};
use sha2::{Digest, Sha256};

use super::draft::ChangeBuilder;
use super::instance;
use crate::{Change, INSTANCES_MAX, InstanceRecord, Parent, Reply, WorkloadRecord};

pub(super) fn create(
    d: &mut ChangeBuilder<'_>,
    id: WorkloadId,
    slot: u32,
) -> Result<Reply, Rejection> {
    let workload = super::workload::known(d.state, id)?;
    let has_slot = !workload.deleting && slot < workload.replicas;
    let Some(spec) = d.state.workload_spec(id).filter(|_| has_slot) else {
        let message = format!("workload {} has no slot {slot}", workload.name);
        return Err(Rejection::new(Reason::WrongState, message));
    };
    enforce_limit(d);
    d.changes.push(Change::Workload(WorkloadRecord {
        next_instance: workload.next_instance + 1,
        ..workload.clone()
    }));
    let revision = workload.revision;
    let parent = Parent::Workload { id, slot, revision };
    instance::create(d, next_id(workload), parent, Arc::clone(spec));
    Ok(Reply::Ok)
}

/// Ids count up, so a workload's instances sort by age. They start from a hash, because workloads
/// that are created in the same millisecond can have consecutive ids.
fn next_id(workload: &WorkloadRecord) -> InstanceId {
    let id = workload.id.0;
    let hash: [u8; 32] = Sha256::digest(id.0.to_be_bytes()).into();
    let entropy = hash[..10]
        .iter()
        .fold(0_u128, |sum, byte| (sum << 8) | u128::from(*byte));
    // Halving leaves the counter enough range within the 80 bits.
    InstanceId::new(
        id.unix_ms(),
        entropy / 2 + u128::from(workload.next_instance),
    )
}

/// At the limit, forgets the oldest deleted instance early. Only instances that are still stopping
/// can exceed the limit, and node capacity bounds those.
fn enforce_limit(d: &mut ChangeBuilder<'_>) {
    let state = d.state;
    let index = &state.index.instances;
    if state.instances.len() - index.sandbox_count >= INSTANCES_MAX
        && let Some(oldest) = index
            .retired
            .first()
            .and_then(|(_, id)| state.instance(*id))
    {
        instance::forget(d, oldest);
    }
}

/// An instance that has already finished keeps its own reason and message.
pub(super) fn delete(
    d: &mut ChangeBuilder<'_>,
    id: InstanceId,
    reason: Option<Reason>,
    message: &str,
) -> Result<Reply, Rejection> {
    let Some(old) = d.state.instance(id).filter(|i| !i.is_sandbox()) else {
        let message = format!("there is no workload instance {id}");
        return Err(Rejection::new(Reason::NotFound, message));
    };
    if old.is_deleted() {
        return Ok(Reply::Ok);
    }
    if old.state.is_final() {
        let mut record = instance::with_desired(d, old, DesiredState::Deleted);
        record.finished = Some(d.now);
        instance::send_order(d, &record);
        d.changes.push(Change::Instance(record));
    } else {
        instance::delete(d, old, reason, message);
    }
    Ok(Reply::Ok)
}

/// Releases the disk quota of finished instances on a removed node. Their outcome is unchanged, so
/// the controller does not run them again.
pub(super) fn release_files(d: &mut ChangeBuilder<'_>, node: NodeId) {
    let state = d.state;
    let kept = state
        .instances_kept(node)
        .filter_map(|id| state.instance(id));
    for old in kept.filter(|i| !i.is_sandbox()) {
        d.changes.push(Change::Instance(InstanceRecord {
            node: None,
            ..old.clone()
        }));
    }
}
