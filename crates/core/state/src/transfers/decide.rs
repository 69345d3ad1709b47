//! Checks and records the steps of a transfer.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Id, InstanceId, InstanceRole, Millis, NodeId, Reason, Rejection, Resources};

use super::target::TargetSearch;
use super::users::UserIndex;
use super::{Transfer, TransferStep, switch, wrong_state};
use crate::backups::decide::operations;
use crate::cluster::decide::{drain, node};
use crate::decide::draft::ChangeBuilder;
use crate::instances::decide::instance;
use crate::workloads::decide::replica;
use crate::{
    Change, DataSubject, DrainStage, InstanceChange, NewInstance, NodeAffinity, OperationKind,
    OperationRecord, OperationRequest, OperationState, State,
};

/// Refuses a user's request that would fail later. Automatic requests are checked when they are planned.
pub(crate) fn check_request(state: &State, request: &OperationRequest) -> Result<(), Rejection> {
    let OperationRequest {
        kind,
        subjects,
        automatic,
    } = request;
    if *automatic || kind.target_repository().is_some() || *kind == OperationKind::Export {
        return Ok(());
    }
    check_users(state, kind, subjects)?;
    plan(state, kind, subjects, kind.target_node()).map(drop)
}

fn check_users(
    state: &State,
    kind: &OperationKind,
    subjects: &[DataSubject],
) -> Result<(), Rejection> {
    let subject = &subjects[0];
    if let Some(user) = state.uninterruptible_user(kind, subjects) {
        return Err(Rejection::new(
            Reason::Conflict,
            format!(
                "{user} is using {subject} and cannot be interrupted; stop it or wait for it to finish"
            ),
        ));
    }
    if let OperationKind::Restore { stop, .. } | OperationKind::Import { stop, .. } = kind
        && let Some(node) = state.online_data_node(subjects)
        && let Some(user) = state.instances_on(node).find(|it| {
            it.state != prism_types::InstanceState::Stopping && state.uses_any(it, subjects)
        })
    {
        let user = state.data_user_name(user);
        if !stop {
            return Err(wrong_state(format!(
                "{user} is using {subject}; stop it first, or add --stop to restart it with the new data"
            )));
        }
        if node.record().cordoned {
            return Err(wrong_state(format!(
                "{user} could not start again, because node {} is cordoned; uncordon it first",
                node.record().name
            )));
        }
    }
    Ok(())
}

fn check_source(
    state: &State,
    kind: &OperationKind,
    subject: &DataSubject,
) -> Result<(), Rejection> {
    let is_online = state
        .online_data_node(std::slice::from_ref(subject))
        .is_some();
    let problem = match (kind, subject) {
        (OperationKind::Move { .. }, _) if !is_online => {
            "is not on an online node; see `prismctl node recover`"
        }
        (OperationKind::Recover { .. }, _) if is_online => {
            "is available again, so it was not replaced"
        }
        (OperationKind::Restore { backup, .. }, _)
            if backup.subject != *subject && state.last_data_node(subject).is_some() =>
        {
            "already exists; choose another name"
        }
        (_, DataSubject::Volume(key)) if state.volume(key).is_some_and(|it| it.removing) => {
            "is being removed"
        }
        (
            _,
            DataSubject::Replica {
                namespace,
                workload,
                ..
            },
        ) if state
            .workload_named(namespace, workload)
            .is_none_or(|it| it.deleting) =>
        {
            "has no workload; apply it first"
        }
        _ => return Ok(()),
    };
    Err(wrong_state(format!("{subject} {problem}")))
}

fn plan(
    state: &State,
    kind: &OperationKind,
    subjects: &[DataSubject],
    wanted: Option<NodeId>,
) -> Result<Transfer, Rejection> {
    let (source, mut generation) = (state.last_data_node(&subjects[0]), 1);
    for subject in subjects {
        check_source(state, kind, subject)?;
        if state.last_data_node(subject) != source {
            return Err(wrong_state(format!(
                "{subject} and {} are on different nodes",
                subjects[0]
            )));
        }
        if let DataSubject::Volume(key) = subject {
            let copies = state.volumes.copies(key).iter();
            generation = copies
                .map(|it| it.generation.saturating_add(1))
                .fold(generation, u64::max);
        }
    }
    let index = UserIndex::new(state, matches!(kind, OperationKind::Move { .. }));
    let group = index.group(subjects);
    let target = TargetSearch {
        state,
        kind,
        subjects,
        group: &group,
    }
    .choose(wanted)?;
    let moves = source.is_some_and(|it| it != target);
    let slots = group
        .users
        .iter()
        .filter_map(|it| it.slot)
        .filter(|(it, _)| moves && !it.policy.per_node);
    Ok(Transfer {
        step: TransferStep::Copy,
        source,
        target,
        generation,
        slots: slots.map(|(it, slot)| (it.id, slot)).collect(),
        demand: if moves {
            group.demand()
        } else {
            Resources::default()
        },
        interrupted: BTreeSet::new(),
        held_since: None,
        released: None,
        prefetches: Vec::new(),
    })
}

pub(crate) fn advance(
    d: &mut ChangeBuilder<'_>,
    id: Id,
    step: TransferStep,
) -> Result<(), Rejection> {
    use TransferStep as Step;
    let (state, mut record) = (d.state, operations::active(d.state, id)?);
    if record.cancelling || record.state != OperationState::Running {
        return Err(wrong_state(format!(
            "the {} is not running",
            record.describe()
        )));
    }
    let mut transfer = match (step, record.transfer.clone()) {
        (Step::Copy, None) => plan(
            state,
            &record.kind,
            &record.subjects,
            record.kind.target_node(),
        )?,
        (Step::Copy, Some(old)) if old.step < Step::Install => old,
        (Step::Hold, Some(old)) if old.step == Step::Copy => {
            check_users(state, &record.kind, &record.subjects)?;
            let mut new = check_again(state, &record, old)?;
            new.begin_hold(state, &record, d.now);
            new
        }
        (Step::Install, Some(old)) if old.step == Step::Hold => {
            if let Some(user) = state.active_transfer_users(&record).first() {
                return Err(wrong_state(format!(
                    "{} has not stopped",
                    state.data_user_name(user)
                )));
            }
            switch::expect_copies(d, &record, &old)?;
            record.committed = true;
            check_again(state, &record, old)?
        }
        (Step::Switch, Some(old)) if old.step == Step::Install => {
            check_recovery(d, &record)?;
            switch::apply(d, &record, &old)?;
            old
        }
        (_, Some(old)) if old.step == step => old,
        _ => {
            return Err(wrong_state(format!(
                "the {} is at another step",
                record.describe()
            )));
        }
    };
    transfer.enter(step, d.now);
    if record.transfer.is_none() && matches!(record.kind, OperationKind::Move { .. }) {
        transfer.prefetches = prefetch(d, &transfer)?;
    }
    record.transfer = Some(transfer);
    if step == Step::Hold {
        let why = format!("stopped for the {}", record.describe());
        for user in state.transfer_users_to_stop(&record) {
            instance::stop(
                d,
                user,
                (!user.is_sandbox()).then_some(Reason::Cancelled),
                &why,
            );
        }
    }
    operations::put(d, record);
    Ok(())
}

/// The users and the target may have changed during the copy.
fn check_again(
    state: &State,
    record: &OperationRecord,
    old: Transfer,
) -> Result<Transfer, Rejection> {
    let new = plan(state, &record.kind, &record.subjects, Some(old.target))?;
    if new.source != old.source {
        return Err(wrong_state(format!(
            "{} was created or removed during the copy",
            record.subjects[0]
        )));
    }
    Ok(Transfer {
        slots: new.slots,
        demand: new.demand,
        ..old
    })
}

/// A node that returns before the switch keeps its data, which is newer than the backup.
fn check_recovery(d: &ChangeBuilder<'_>, record: &OperationRecord) -> Result<(), Rejection> {
    let changes_node = record
        .transfer
        .as_ref()
        .is_some_and(|it| it.former_node().is_some());
    if changes_node && matches!(record.kind, OperationKind::Recover { .. }) {
        for subject in &record.subjects {
            check_source(d.state, &record.kind, subject)?;
            if record.automatic && !d.state.is_recovery_due(subject, d.now) {
                return Err(wrong_state(format!(
                    "the node of {subject} may still be using it"
                )));
            }
        }
    }
    Ok(())
}

fn prefetch(d: &mut ChangeBuilder<'_>, transfer: &Transfer) -> Result<Vec<InstanceId>, Rejection> {
    let before = d.changes.len();
    for (id, slot) in BTreeMap::from_iter(transfer.slots.iter().copied()) {
        if d.state.instances_of(id).any(|it| it.may_be_running()) {
            let affinity = Some(NodeAffinity::Required(transfer.target));
            replica::create(
                d,
                id,
                &[NewInstance {
                    slot,
                    role: InstanceRole::Prefetch,
                    affinity,
                }],
            )?;
        }
    }
    let created = d.changes[before..]
        .iter()
        .filter_map(|change| match change {
            Change::Instance(InstanceChange::Put(it)) => Some(it.id),
            _ => None,
        });
    Ok(created.collect())
}

pub(crate) fn drain_and_move(
    d: &mut ChangeBuilder<'_>,
    node: NodeId,
    limit: Option<Millis>,
    moves: &[(Id, OperationRequest)],
) -> Result<(), Rejection> {
    d.state.require_format_4("moves of volumes")?;
    for (id, request) in moves {
        operations::request(d, *id, request)?;
    }
    drain::start(d, node, limit).map(drop)
}

/// Cleans up after an operation. If a move fails, its users must be able to run on the source, so
/// this cancels a drain that would stop them, and lifts a cordon that would keep them stopped.
pub(crate) fn operation_closed(d: &mut ChangeBuilder<'_>, record: &OperationRecord) {
    let (state, transfer) = (d.state, record.transfer.as_ref());
    for id in transfer.into_iter().flat_map(|it| &it.prefetches) {
        let _already_removed = replica::delete(
            d,
            *id,
            Some(Reason::Cancelled),
            "the download is no longer needed",
        );
    }
    if transfer.is_none_or(|it| it.step < TransferStep::Switch)
        && let Some(source) = state.move_source(record).and_then(|id| state.node(id))
    {
        let was_interrupted = transfer.is_some_and(|it| !it.interrupted.is_empty());
        let is_needed = was_interrupted
            || (record.automatic && !state.active_transfer_users(record).is_empty());
        if is_needed
            && source
                .record()
                .drain
                .is_none_or(|it| it.phase == DrainStage::Waiting)
        {
            let _node_exists = node::cordon(d, source.record().id, false);
        }
    }
}
