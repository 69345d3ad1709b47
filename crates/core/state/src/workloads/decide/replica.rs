//! Creates, stops, starts and deletes workload instances for the workload controller.

use std::sync::Arc;

use prism_spec::InstanceSpec;
use prism_types::{
    DesiredState, Health, Id, InstanceId, InstanceRole, InstanceState, NodeNo, Reason, Rejection,
    WorkloadId,
};
use sha2::{Digest, Sha256};

use crate::decide::draft::ChangeBuilder;
use crate::instances::decide::instance;
use crate::{
    INSTANCES_MAX, InstanceRecord, NewInstance, NodeAffinity, Parent, Reply, RevisionRecord, State,
    WorkloadRecord,
};

pub(crate) fn create(
    d: &mut ChangeBuilder<'_>,
    id: WorkloadId,
    instances: &[NewInstance],
) -> Result<Reply, Rejection> {
    let workload = super::known(d.state, id)?;
    let target = super::target(d.state, workload)?;
    create_from(d, id, target, instances)
}

pub(crate) fn recreate(d: &mut ChangeBuilder<'_>, id: InstanceId) -> Result<Reply, Rejection> {
    let state = d.state;
    let lost = known(state, id)?;
    if lost.role == InstanceRole::Replica
        && let Some(replica) = lost.parent.replica()
        && let Some(revision) = state.revision(replica.workload, replica.revision)
    {
        let new = NewInstance {
            slot: replica.slot,
            role: lost.role,
            affinity: None,
        };
        return create_from(d, replica.workload, revision, &[new]);
    }
    Err(Rejection::new(
        Reason::WrongState,
        format!("instance {id} is not a replica"),
    ))
}

fn create_from(
    d: &mut ChangeBuilder<'_>,
    id: WorkloadId,
    target: &RevisionRecord,
    instances: &[NewInstance],
) -> Result<Reply, Rejection> {
    let state = d.state;
    let mut workload = super::known(state, id)?.clone();
    if workload.deleting {
        return Err(wrong_state(&workload, "is being deleted"));
    }
    enforce_limit(d, instances.len());
    for new in instances {
        let spec = match (new.role, &target.before) {
            (InstanceRole::Replica, _) => Arc::clone(&target.spec),
            (InstanceRole::Prefetch, _) => Arc::new(target.spec.for_prefetch()),
            (InstanceRole::Hook, Some(command)) => Arc::new(target.spec.for_hook(command)),
            (InstanceRole::Hook, None) => return Err(wrong_state(&workload, "has no hook")),
        };
        let affinity = affinity_of(state, &workload, new, &spec)?;
        let parent = Parent::Workload {
            id,
            slot: new.slot,
            revision: target.number,
        };
        let address = match new.role {
            InstanceRole::Prefetch => None,
            InstanceRole::Replica | InstanceRole::Hook => {
                Some(d.meta.next_addresses.next_instance(state)?)
            }
        };
        let record = InstanceRecord {
            role: new.role,
            address,
            affinity,
            ..instance::pending(d, next_id(&workload), parent, spec)
        };
        instance::accept(d, record);
        workload.next_instance += 1;
    }
    if !instances.is_empty() {
        super::store(d, workload);
    }
    Ok(Reply::Ok)
}

/// Checks the slot. If it is bound to a node, that overrides the requested affinity.
fn affinity_of(
    state: &State,
    workload: &WorkloadRecord,
    new: &NewInstance,
    spec: &InstanceSpec,
) -> Result<Option<NodeAffinity>, Rejection> {
    let no_slot = || wrong_state(workload, &format!("has no slot {}", new.slot));
    let bound = match (new.role, workload.policy.per_node) {
        (InstanceRole::Replica, true) => Some(state.node_id(NodeNo(new.slot)).ok_or_else(no_slot)?),
        (InstanceRole::Replica, false) if new.slot >= workload.replicas => return Err(no_slot()),
        (_, false) if spec.has_node_data() => workload.data_nodes.get(&new.slot).copied(),
        _ => None,
    };
    match bound.map(NodeAffinity::Required).or(new.affinity) {
        Some(NodeAffinity::Required(node)) if state.node(node).is_none() => Err(wrong_state(
            workload,
            &format!("cannot use the removed node {node}"),
        )),
        affinity => Ok(affinity),
    }
}

fn wrong_state(workload: &WorkloadRecord, problem: &str) -> Rejection {
    Rejection::new(
        Reason::WrongState,
        format!("workload {} {problem}", workload.name),
    )
}

/// Ids count up, so a workload's instances sort by age. They start from a hash, because workloads
/// that are created in the same millisecond can have consecutive ids.
fn next_id(workload: &WorkloadRecord) -> InstanceId {
    InstanceId(derived_id(workload.id.0, workload.next_instance))
}

/// The id at `position` in a sequence that depends only on `seed`.
pub(crate) fn derived_id(seed: Id, position: u64) -> Id {
    let hash: [u8; 32] = Sha256::digest(seed.0.to_be_bytes()).into();
    let entropy = hash[..10]
        .iter()
        .fold(0_u128, |sum, byte| (sum << 8) | u128::from(*byte));
    // Halving leaves the counter enough range within the 80 bits.
    Id::new(seed.unix_ms(), entropy / 2 + u128::from(position))
}

/// At the limit, forgets the oldest deleted instances early. Only instances that are still stopping
/// can exceed the limit, and node capacity bounds those.
fn enforce_limit(d: &mut ChangeBuilder<'_>, added: usize) {
    let state = d.state;
    let index = &state.index.instances;
    let excess =
        (state.instances.len() - index.sandbox_count + added).saturating_sub(INSTANCES_MAX);
    for oldest in index
        .retired
        .iter()
        .take(excess)
        .filter_map(|(_, id)| state.instance(*id))
    {
        instance::forget(d, oldest);
    }
}

/// Deletes an instance, or sets it aside. One that has already finished keeps its own reason and message.
pub(crate) fn delete(
    d: &mut ChangeBuilder<'_>,
    id: InstanceId,
    reason: Option<Reason>,
    message: &str,
) -> Result<Reply, Rejection> {
    let old = known(d.state, id)?;
    if old.is_deleted() && !old.disconnected {
        return Ok(Reply::Ok);
    }
    if d.state.needs_consent_to_delete(old) {
        super::databases::set_aside(d, old, message);
    } else if old.state.is_final() {
        let mut record = instance::with_desired(d, old, DesiredState::Deleted);
        record.finished = Some(d.now);
        instance::send_order(d, &record);
        instance::store(d, record);
    } else {
        instance::delete(d, old, reason, message);
    }
    Ok(Reply::Ok)
}

pub(crate) fn set_desired(
    d: &mut ChangeBuilder<'_>,
    id: InstanceId,
    desired: DesiredState,
) -> Result<Reply, Rejection> {
    let old = known(d.state, id)?;
    let refuse =
        |problem: &str| Rejection::new(Reason::WrongState, format!("instance {id} {problem}"));
    match desired {
        DesiredState::Deleted => return delete(d, id, Some(Reason::Cancelled), "deleted"),
        _ if old.is_deleted() => return Err(refuse("was deleted")),
        DesiredState::Running if old.state.is_final() => start_again(d, old)?,
        _ if old.desired == desired => {}
        DesiredState::Running => return Err(refuse("is still stopping")),
        DesiredState::Stopped if old.state.is_final() => {
            let record = instance::with_desired(d, old, desired);
            instance::send_order(d, &record);
            instance::store(d, record);
        }
        DesiredState::Stopped if old.message.is_empty() => instance::stop(d, old, None, "stopped"),
        // The message says why the instance was failing.
        DesiredState::Stopped => instance::stop(d, old, None, &old.message),
    }
    Ok(Reply::Ok)
}

fn start_again(d: &mut ChangeBuilder<'_>, old: &InstanceRecord) -> Result<(), Rejection> {
    let state = d.state;
    let disk_node = old.node.filter(|id| state.node(*id).is_some());
    let mut affinity = disk_node.map(NodeAffinity::Required);
    if affinity.is_none()
        && let Parent::Workload { id, slot, .. } = old.parent
    {
        let new = NewInstance {
            slot,
            role: old.role,
            affinity: None,
        };
        affinity = affinity_of(state, super::known(state, id)?, &new, &old.spec)?;
    }
    let record = InstanceRecord {
        state: InstanceState::Pending,
        node: None,
        disk_node,
        affinity,
        started: None,
        // Until the next run, `finished` shows that there are files to keep.
        finished: old.finished.filter(|_| old.is_kept()),
        reason: None,
        message: String::new(),
        restarts: 0,
        health: Health::Unchecked,
        last_exit: None,
        cause: None,
        placement_note: String::new(),
        ..instance::with_desired(d, old, DesiredState::Running)
    };
    instance::store(d, record);
    Ok(())
}

pub(super) fn known(state: &State, id: InstanceId) -> Result<&InstanceRecord, Rejection> {
    let found = state.instance(id).filter(|i| i.is_workload());
    found.ok_or_else(|| {
        Rejection::new(
            Reason::NotFound,
            format!("there is no workload instance {id}"),
        )
    })
}
