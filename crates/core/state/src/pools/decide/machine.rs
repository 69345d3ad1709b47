//! Moves a machine through its phases.

use prism_types::{Millis, Name, Reason, Rejection, TokenId};

use super::{ChangeBuilder, PoolMachine, event, node, store};
use crate::cluster::decide::{drain, join};
use crate::{
    AccessChange, CREATE_DEADLINE, Change, JoinTokenRecord, MachinePhase, MachineRecord,
    MemberRole, PoolChange, PoolRecord,
};

/// Leaves room in a 63-character name for the creation time and the counter.
const NAME_PREFIX_MAX: usize = 36;

pub(super) fn plan(
    d: &mut ChangeBuilder<'_>,
    pool: &PoolRecord,
    count: u32,
) -> Result<(), Rejection> {
    let name = &pool.spec.name;
    let total = d.state.machine_count(name).saturating_add(count);
    if !pool.can_grow(d.now) || total > pool.spec.max {
        let message = format!("pool {name} cannot add {count} machines now");
        return Err(Rejection::new(Reason::WrongState, message));
    }
    let mut updated = pool.clone();
    for _ in 0..count {
        updated.planned += 1;
        let machine = MachineRecord::planned(machine_name(&updated), pool, d.now);
        d.changes.push(machine.into());
    }
    store(d, updated);
    Ok(())
}

fn machine_name(pool: &PoolRecord) -> Name {
    let name = pool.spec.name.as_str();
    let prefix = &name[..name.len().min(NAME_PREFIX_MAX)];
    // Pools that share a long prefix differ in the rest of their names.
    let seed = name.bytes().fold(pool.created.0, |seed, byte| {
        (seed ^ u64::from(byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    });
    let text = format!("{prefix}-{:08x}-{}", seed >> 32, pool.planned);
    text.parse().expect("the parts are valid and short enough")
}

pub(super) fn launch(
    d: &mut ChangeBuilder<'_>,
    (pool, machine): PoolMachine<'_>,
    token: TokenId,
    hash: [u8; 32],
) -> Result<(), Rejection> {
    if machine.phase != MachinePhase::Planned || !pool.can_grow(d.now) {
        let message = format!("machine {} is not waiting to be requested", machine.name);
        return Err(Rejection::new(Reason::WrongState, message));
    }
    let spec = &pool.spec;
    join::create_token(
        d,
        &JoinTokenRecord {
            id: token,
            hash,
            role: MemberRole::Worker,
            name: Some(machine.name.clone()),
            labels: spec.labels.clone(),
            from: Vec::new(),
            uses: 1,
            created: d.now,
            expires: d.now.after(spec.join_timeout),
        },
    )?;
    let message = format!(
        "machine {} requested from {}",
        machine.name,
        spec.provider.name()
    );
    event(d, "pool.machine_requested", message);
    let requested = MachineRecord {
        requested: d.now,
        shape: spec.machine,
        settles: d
            .now
            .after(Millis(CREATE_DEADLINE.0 + spec.listing_delay.0)),
        token: Some(token),
        ..machine.with_phase(MachinePhase::Requested, d.now, "")
    };
    d.changes.push(requested.into());
    Ok(())
}

pub(super) fn set_idle(d: &mut ChangeBuilder<'_>, (pool, machine): PoolMachine<'_>, idle: bool) {
    // Joining is not enough: a machine that cannot run the work is a failure too.
    if !idle && !machine.has_worked && pool.pause.is_none() {
        let deferral = pool.deferral.clone().filter(|last| last.until > d.now);
        store(
            d,
            PoolRecord {
                failures: 0,
                deferral,
                ..pool.clone()
            },
        );
    }
    let updated = MachineRecord {
        idle_since: idle.then(|| machine.idle_since.unwrap_or(d.now)),
        has_worked: machine.has_worked || !idle,
        ..machine.clone()
    };
    put(d, updated);
}

pub(super) fn drain(
    d: &mut ChangeBuilder<'_>,
    machine: &MachineRecord,
    why: &str,
) -> Result<(), Rejection> {
    if let (MachinePhase::Ready, Some(node)) = (machine.phase, machine.node) {
        drain::start(d, node, None)?;
        put(d, machine.with_phase(MachinePhase::Draining, d.now, why));
    }
    Ok(())
}

pub(super) fn retire(d: &mut ChangeBuilder<'_>, machine: &MachineRecord, why: &str) {
    if machine.phase == MachinePhase::Planned {
        return forget(d, machine);
    }
    let mut updated = start_removal(d, machine, why);
    if node::detach(d, machine) {
        updated.node = None;
    }
    put(d, updated);
}

/// Revokes the machine's token, and returns its record in the phase `Removing`.
pub(super) fn start_removal(
    d: &mut ChangeBuilder<'_>,
    machine: &MachineRecord,
    why: &str,
) -> MachineRecord {
    if machine.phase == MachinePhase::Removing {
        return machine.clone();
    }
    revoke_token(d, machine);
    let message = format!("machine {} is being removed: {why}", machine.name);
    event(d, "pool.machine_removing", message);
    MachineRecord {
        error: None,
        ..machine.with_phase(MachinePhase::Removing, d.now, why)
    }
}

pub(super) fn revoke_token(d: &mut ChangeBuilder<'_>, machine: &MachineRecord) {
    let token = machine
        .token
        .filter(|id| d.state.join_tokens.contains_key(id));
    d.changes.extend(
        token
            .map(AccessChange::JoinTokenRemoved)
            .map(Change::Access),
    );
}

/// Deletes the record, so that the machine no longer counts against the maximum.
pub(super) fn forget(d: &mut ChangeBuilder<'_>, machine: &MachineRecord) {
    revoke_token(d, machine);
    let removed = PoolChange::MachineRemoved(machine.pool.clone(), machine.name.clone());
    d.push(removed);
}

/// Writes the machine if it has changed.
pub(super) fn put(d: &mut ChangeBuilder<'_>, machine: MachineRecord) {
    if d.state.machine(&machine.pool, &machine.name) != Some(&machine) {
        d.changes.push(machine.into());
    }
}
