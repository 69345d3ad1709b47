//! Links a pool's machine to the cluster node that its worker registers, and removes that node when
//! the machine leaves.

use prism_types::{AttemptCause, Millis, NodeState, Reason, Rejection};

use super::{ChangeBuilder, event, machine, store};
use crate::cluster::decide::node;
use crate::instances::decide::disconnect;
use crate::jobs::decide::task::{UnassignReason, unassign};
use crate::{ClusterChange, MachinePhase, MachineRecord, Node, NodeRecord, PoolRecord, Subject};

/// A worker that leaves this close to its deadline is considered to have reached its maximum lifetime.
const EXPIRY_MARGIN: Millis = Millis(300_000);

/// Fills in the pool fields of a registering node, and marks its machine as ready.
pub(crate) fn registration(
    d: &mut ChangeBuilder<'_>,
    record: &mut NodeRecord,
) -> Result<(), Rejection> {
    let state = d.state;
    let machine = state.machine_of(record.id);
    let pool = machine.and_then(|machine| state.pool(&machine.pool));
    let active = machine.filter(|machine| machine.phase != MachinePhase::Removing);
    let Some((machine, pool)) = active.zip(pool) else {
        if machine.is_none() && record.pool.is_none() {
            return Ok(());
        }
        let message = format!("node {} was removed from its pool", record.name);
        return Err(Rejection::new(Reason::Forbidden, message));
    };
    record.pool = Some(pool.spec.name.clone());
    record.pool_namespaces.clone_from(&pool.spec.namespaces);
    record
        .leaves
        .get_or_insert(d.now.after(pool.spec.usable_lifetime()));
    if machine.phase.is_provisioning() {
        machine::revoke_token(d, machine);
        event(
            d,
            "pool.machine_ready",
            format!("machine {} joined", machine.name),
        );
        machine::put(
            d,
            MachineRecord {
                node: Some(record.id),
                idle_since: Some(d.now),
                settles: machine.settles.min(d.now.after(pool.spec.listing_delay)),
                error: None,
                ..machine.with_phase(MachinePhase::Ready, d.now, "")
            },
        );
    }
    Ok(())
}

/// Removes the machine's cluster membership and node records. If the node still has work, takes it
/// offline instead and returns false.
pub(super) fn detach(d: &mut ChangeBuilder<'_>, machine: &MachineRecord) -> bool {
    let state = d.state;
    let member = state.index.cluster.member_by_name.get(&machine.name);
    // The node is not added to the deny list, which would grow without bound. Without a membership
    // record it cannot open a session anyway.
    if let Some(id) = member.filter(|id| state.machine_of(**id) == Some(machine)) {
        d.push(ClusterChange::MemberRemoved(*id));
    }
    let Some(node) = machine.node.and_then(|id| state.node(id)) else {
        return true;
    };
    if node::remove(d, node.record.id).is_ok() {
        return true;
    }
    take_offline(d, node, UnassignReason::Lost(AttemptCause::NodeOffline));
    false
}

/// A node that has replicas is drained instead, and serves until they are replaced.
pub(super) fn leaving(
    d: &mut ChangeBuilder<'_>,
    node: &Node,
    reason: &str,
) -> Result<(), Rejection> {
    let (record, machine) = (node.record(), d.state.machine_of(node.record.id));
    let cause = format!("its worker left: {reason}");
    if record.state != NodeState::Offline {
        // A task that outlasts every machine must fail eventually, so the end of a machine's life
        // counts toward the limit on losses. Neither case uses a retry.
        let is_expired = record.leaves.is_some_and(|leaves_at| {
            let margin = EXPIRY_MARGIN.min(Millis(leaves_at.since(record.registered).0 / 4));
            d.now.after(margin) >= leaves_at
        });
        let why = match is_expired {
            true => UnassignReason::Lost(AttemptCause::NodeLeft),
            false => UnassignReason::NodeLeft,
        };
        if let Some(machine) = machine.filter(|_| !node.instances.is_empty()) {
            unassign_tasks(d, node, why);
            return machine::drain(d, machine, &cause);
        }
        let message = format!(
            "node {} left: {reason}; {} tasks will be rescheduled",
            record.name, node.tasks
        );
        d.event("node.left", Subject::Node(record.id), None, message);
        take_offline(d, node, why);
    }
    if let Some(machine) = machine {
        let updated = machine::start_removal(d, machine, &cause);
        machine::put(d, updated);
    }
    Ok(())
}

fn take_offline(d: &mut ChangeBuilder<'_>, node: &Node, why: UnassignReason) {
    d.put_node(NodeRecord {
        state: NodeState::Offline,
        since: d.now,
        ..node.record().clone()
    });
    unassign_tasks(d, node, why);
    disconnect::node_offline(d, node);
}

fn unassign_tasks(d: &mut ChangeBuilder<'_>, node: &Node, why: UnassignReason) {
    let state = d.state;
    for job in node.jobs.iter().filter_map(|id| state.job(*id)) {
        for index in job.tasks_on(node.record.no) {
            unassign(d, job.id(), index, why);
        }
    }
}

/// Shifts the times that pools measure from, after a jump of the system clock.
pub(crate) fn step_clock(d: &mut ChangeBuilder<'_>, by: i64) {
    let state = d.state;
    for pool in state.pools() {
        let last_failure = pool.last_failure.clone();
        store(
            d,
            PoolRecord {
                updated: pool.updated.stepped(by),
                last_failure: last_failure.map(|(at, why)| (at.stepped(by), why)),
                deferral: pool.deferral.clone().map(|last| crate::PoolDeferral {
                    at: last.at.stepped(by),
                    until: last.until.stepped(by),
                    ..last
                }),
                ..pool.clone()
            },
        );
        for machine in state.machines(&pool.spec.name) {
            machine::put(
                d,
                MachineRecord {
                    since: machine.since.stepped(by),
                    requested: machine.requested.stepped(by),
                    settles: machine.settles.stepped(by),
                    idle_since: machine.idle_since.map(|at| at.stepped(by)),
                    removal_accepted: machine.removal_accepted.map(|at| at.stepped(by)),
                    ..machine.clone()
                },
            );
            if let Some(node) = machine.node.and_then(|id| state.node(id)) {
                d.put_node(NodeRecord {
                    leaves: node.record.leaves.map(|at| at.stepped(by)),
                    ..node.record().clone()
                });
            }
        }
    }
}
