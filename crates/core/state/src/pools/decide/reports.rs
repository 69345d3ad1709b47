//! Records the results of provider calls, and compares listings with the machine records.

use std::collections::BTreeMap;

use prism_types::{Millis, Name, NodeState, TimeMs};

use super::deferral::{defer, recover};
use super::machine::{forget, put, retire};
use super::{
    ChangeBuilder, PoolMachine, count_failure, event, record_failure, sanitize_message, store,
};
use crate::{CreateOutcome, ListedMachine, MachinePhase, MachineRecord, PoolRecord};

pub(super) fn created(
    d: &mut ChangeBuilder<'_>,
    (pool, machine): PoolMachine<'_>,
    outcome: &CreateOutcome,
) {
    let is_unconfirmed = machine.provider_id.is_none() && machine.node.is_none();
    let mut updated = pool.clone();
    match outcome {
        CreateOutcome::Accepted(id) => {
            recover(&mut updated, machine, d.now);
            put(d, confirmed(machine, pool, id, d.now));
        }
        CreateOutcome::Later(message, delay) if is_unconfirmed => {
            defer(d, &mut updated, machine, &sanitize_message(message), *delay);
            super::node::detach(d, machine);
            forget(d, machine);
        }
        CreateOutcome::Refused(message) if is_unconfirmed => {
            count_failure(d, &mut updated, machine, &sanitize_message(message));
            super::node::detach(d, machine);
            forget(d, machine);
        }
        CreateOutcome::Unknown(message) if is_unconfirmed => {
            put(
                d,
                MachineRecord {
                    error: Some(sanitize_message(message)),
                    ..machine.clone()
                },
            );
        }
        CreateOutcome::Refused(_) | CreateOutcome::Later(..) | CreateOutcome::Unknown(_) => {}
    }
    store(d, updated);
}

/// The record of a machine that the provider has.
fn confirmed(machine: &MachineRecord, pool: &PoolRecord, id: &str, now: TimeMs) -> MachineRecord {
    let mut machine = match machine.phase {
        MachinePhase::Requested => MachineRecord {
            error: None,
            ..machine.with_phase(MachinePhase::Starting, now, "")
        },
        _ => machine.clone(),
    };
    machine
        .provider_id
        .get_or_insert_with(|| sanitize_message(id));
    machine.settles = machine.settles.min(now.after(pool.spec.listing_delay));
    machine
}

pub(super) fn removed(
    d: &mut ChangeBuilder<'_>,
    machine: &MachineRecord,
    result: &Result<(), String>,
) {
    if machine.phase != MachinePhase::Removing {
        return;
    }
    let mut updated = machine.clone();
    updated.error = result
        .as_ref()
        .err()
        .map(|message| sanitize_message(message));
    match &updated.error {
        None => _ = updated.removal_accepted.get_or_insert(d.now),
        Some(error) if machine.error.is_none() => {
            let message = format!(
                "machine {} could not be removed and may still cost money; Prism keeps trying: {error}",
                machine.name
            );
            event(d, "pool.removal_failed", message);
        }
        Some(_) => {}
    }
    put(d, updated);
}

pub(super) fn listed(
    d: &mut ChangeBuilder<'_>,
    pool: &PoolRecord,
    started: TimeMs,
    result: &Result<Vec<ListedMachine>, String>,
) {
    let (state, name) = (d.state, &pool.spec.name);
    let mut updated = pool.clone();
    updated.listing_error = result
        .as_ref()
        .err()
        .map(|message| sanitize_message(message));
    if let (None, Some(error)) = (&pool.listing_error, &updated.listing_error) {
        event(
            d,
            "pool.listing_failed",
            format!("pool {name} cannot list its machines: {error}"),
        );
    }
    // Without a listing, a failed request can be neither confirmed nor ruled out.
    let is_in_doubt = |m: &&MachineRecord| m.phase == MachinePhase::Requested && m.error.is_some();
    if let Some(error) = updated.listing_error.clone()
        && pool.deferral.is_none()
        && let Some(machine) = state.machines(name).find(is_in_doubt)
    {
        defer(d, &mut updated, machine, &error, Millis(0));
    }
    if let Ok(listing) = result {
        let mut unknown: BTreeMap<&Name, _> = listing.iter().map(|m| (&m.name, m)).collect();
        for machine in state.machines(name) {
            match unknown.remove(&machine.name) {
                Some(listed) => present(d, (pool, machine), listed),
                None if machine.settles <= started => absent(d, &mut updated, machine, started),
                None => {}
            }
        }
        for listed in unknown.into_values() {
            adopt(d, pool, listed);
        }
    }
    store(d, updated);
}

fn present(d: &mut ChangeBuilder<'_>, (pool, machine): PoolMachine<'_>, listed: &ListedMachine) {
    let mut updated = confirmed(machine, pool, &listed.provider_id, d.now);
    if updated.phase == MachinePhase::Starting {
        updated.message = sanitize_message(&listed.status);
    }
    put(d, updated);
}

fn absent(
    d: &mut ChangeBuilder<'_>,
    pool: &mut PoolRecord,
    machine: &MachineRecord,
    started: TimeMs,
) {
    let node = machine.node.and_then(|id| d.state.node(id));
    match machine.phase {
        MachinePhase::Planned => {}
        MachinePhase::Requested | MachinePhase::Starting => {
            let why = match (&machine.error, machine.phase) {
                (Some(error), _) => error.clone(),
                (None, MachinePhase::Requested) => "the provider never created it".to_owned(),
                (None, _) => {
                    "it ended before its worker joined; check the worker's output on the machine"
                        .to_owned()
                }
            };
            record_failure(d, pool, machine, &why);
            retire(d, machine, &why);
        }
        // A heartbeat is better evidence than a listing.
        MachinePhase::Ready | MachinePhase::Draining => {
            if node.is_none_or(|node| node.record.state == NodeState::Offline) {
                retire(d, machine, "the provider no longer lists it");
            }
        }
        MachinePhase::Removing => {
            if node.is_none() && machine.removal_accepted.is_some_and(|at| at <= started) {
                event(
                    d,
                    "pool.machine_removed",
                    format!("machine {} is gone", machine.name),
                );
                super::node::detach(d, machine);
                forget(d, machine);
            }
        }
    }
}

/// Starts removing a machine that has this pool's tags and no record.
fn adopt(d: &mut ChangeBuilder<'_>, pool: &PoolRecord, listed: &ListedMachine) {
    let why = "the provider lists it, but the pool has no record of it";
    let machine = MachineRecord::planned(listed.name.clone(), pool, d.now);
    event(
        d,
        "pool.machine_removing",
        format!("machine {} is being removed: {why}", machine.name),
    );
    put(
        d,
        MachineRecord {
            provider_id: Some(sanitize_message(&listed.provider_id)),
            ..machine.with_phase(MachinePhase::Removing, d.now, why)
        },
    );
}
