//! Handles commands on pools, which are autoscaled groups of machines from a provider such as
//! Slurm. This file dispatches the commands, implements the operator's, and pauses a pool after
//! repeated failures.

mod deferral;
mod machine;
mod node;
mod reports;

use prism_spec::PoolSpec;
use prism_types::{Millis, Name, Reason, Rejection};

use crate::decide::draft::ChangeBuilder;
use crate::{
    Change, ClusterChange, MachinePhase, MachineRecord, NodeRecord, PoolChange, PoolCommand,
    PoolPause, PoolRecord, Reply, State, Subject,
};

pub(crate) use node::{registration, step_clock};

const POOLS_MAX: usize = 100;
/// Maximum number of characters kept of a provider's or worker's message.
const MESSAGE_MAX: usize = 1_000;

pub(crate) fn decide(d: &mut ChangeBuilder<'_>, command: &PoolCommand) -> Result<Reply, Rejection> {
    use PoolCommand as C;
    let state = d.state;
    let find = |pool, name| find_machine(state, pool, name);
    match command {
        C::Apply(spec) => apply(d, spec)?,
        C::Pause(pool) => pause(d, find_pool(state, pool)?),
        C::Resume(pool) => resume(d, find_pool(state, pool)?),
        C::Delete { pool, force } => delete(d, find_pool(state, pool)?, *force),
        C::Plan(pool, count) => machine::plan(d, find_pool(state, pool)?, *count)?,
        C::Launch {
            pool,
            machine,
            token,
            hash,
        } => machine::launch(d, find(pool, machine)?, *token, *hash)?,
        C::Created {
            pool,
            machine,
            outcome,
        } => reports::created(d, find(pool, machine)?, outcome),
        C::Listed {
            pool,
            started,
            result,
        } => reports::listed(d, find_pool(state, pool)?, *started, result),
        C::Removed {
            pool,
            machine,
            result,
        } => reports::removed(d, find(pool, machine)?.1, result),
        C::SetIdle {
            pool,
            machine,
            idle,
        } => machine::set_idle(d, find(pool, machine)?, *idle),
        C::Drain {
            pool,
            machine,
            message,
        } => machine::drain(d, find(pool, machine)?.1, message)?,
        C::Retire {
            pool,
            machine,
            message,
            failed,
        } => {
            let (pool, machine) = find(pool, machine)?;
            let mut updated = pool.clone();
            if *failed {
                record_failure(d, &mut updated, machine, message);
            }
            store(d, updated);
            machine::retire(d, machine, message);
        }
        C::Leaving { node, reason } => {
            node::leaving(d, d.require_node(*node)?, &sanitize_message(reason))?
        }
    }
    Ok(Reply::Ok)
}

fn find_pool<'a>(state: &'a State, name: &Name) -> Result<&'a PoolRecord, Rejection> {
    let missing = || Rejection::new(Reason::NotFound, format!("there is no pool {name}"));
    state.pool(name).ok_or_else(missing)
}

type PoolMachine<'a> = (&'a PoolRecord, &'a MachineRecord);

fn find_machine<'a>(
    state: &'a State,
    pool: &Name,
    name: &Name,
) -> Result<PoolMachine<'a>, Rejection> {
    let missing = || {
        Rejection::new(
            Reason::NotFound,
            format!("pool {pool} has no machine {name}"),
        )
    };
    Ok((
        find_pool(state, pool)?,
        state.machine(pool, name).ok_or_else(missing)?,
    ))
}

/// Writes the pool if it has changed.
fn store(d: &mut ChangeBuilder<'_>, pool: PoolRecord) {
    if d.state.pool(&pool.spec.name) != Some(&pool) {
        d.changes.push(pool.into());
    }
}

fn event(d: &mut ChangeBuilder<'_>, kind: &str, message: String) {
    d.event(kind, Subject::Cluster, None, message);
}

/// Truncates an external program's message and replaces its control characters with spaces.
fn sanitize_message(text: &str) -> String {
    let chars = text.trim().chars().take(MESSAGE_MAX);
    chars
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect()
}

fn apply(d: &mut ChangeBuilder<'_>, spec: &PoolSpec) -> Result<(), Rejection> {
    let (state, name) = (d.state, &spec.name);
    state.require_named_format("pools")?;
    if spec.provider.needs_format_4() {
        state.require_format_4("the provider's settings")?;
    }
    let Some(old) = state.pool(name) else {
        if state.pools().len() >= POOLS_MAX {
            let message = format!("a cluster can have at most {POOLS_MAX} pools");
            return Err(Rejection::new(Reason::Invalid, message));
        }
        event(d, "pool.created", format!("pool {name} created"));
        store(
            d,
            PoolRecord {
                spec: spec.clone(),
                created: d.now,
                updated: d.now,
                planned: 0,
                pause: None,
                deleting: false,
                failures: 0,
                last_failure: None,
                deferral: None,
                listing_error: None,
            },
        );
        return Ok(());
    };
    if old.spec == *spec && !old.deleting {
        return Ok(());
    }
    if state.machine_count(name) > 0 && !old.spec.provider.lists_same_machines(&spec.provider) {
        let message = format!(
            "pool {name} still has machines, which another provider, region or endpoint could not remove; apply it with `max: 0` and wait, or use a new pool name"
        );
        return Err(Rejection::new(Reason::Conflict, message));
    }
    if old.spec.namespaces != spec.namespaces {
        for node in state.machines(name).filter_map(|m| state.node(m.node?)) {
            d.put_node(NodeRecord {
                pool_namespaces: spec.namespaces.clone(),
                ..node.record().clone()
            });
        }
    }
    event(d, "pool.updated", format!("pool {name} updated"));
    store(
        d,
        PoolRecord {
            spec: spec.clone(),
            updated: d.now,
            pause: old.pause.clone().filter(|pause| !pause.automatic),
            deleting: false,
            failures: 0,
            last_failure: None,
            deferral: None,
            ..old.clone()
        },
    );
    Ok(())
}

fn pause(d: &mut ChangeBuilder<'_>, pool: &PoolRecord) {
    if pool.pause.is_some() {
        return;
    }
    let message = format!("paused {}", d.by_caller());
    event(
        d,
        "pool.paused",
        format!("pool {} {message}", pool.spec.name),
    );
    let pause = Some(PoolPause {
        since: d.now,
        automatic: false,
        message,
    });
    store(
        d,
        PoolRecord {
            pause,
            ..pool.clone()
        },
    );
}

fn resume(d: &mut ChangeBuilder<'_>, pool: &PoolRecord) {
    if pool.pause.is_some() {
        event(
            d,
            "pool.resumed",
            format!("pool {} resumed", pool.spec.name),
        );
    }
    store(
        d,
        PoolRecord {
            pause: None,
            failures: 0,
            last_failure: None,
            deferral: None,
            ..pool.clone()
        },
    );
}

fn delete(d: &mut ChangeBuilder<'_>, pool: &PoolRecord, force: bool) {
    let (state, name) = (d.state, &pool.spec.name);
    if !force && state.machine_count(name) > 0 {
        if !pool.deleting {
            event(
                d,
                "pool.deleting",
                format!("pool {name} is removing its machines"),
            );
        }
        return store(
            d,
            PoolRecord {
                deleting: true,
                ..pool.clone()
            },
        );
    }
    for machine in state.machines(name) {
        if !node::detach(d, machine) {
            d.changes.extend(
                machine
                    .node
                    .map(ClusterChange::NodeRemoved)
                    .map(Change::Cluster),
            );
        }
        machine::forget(d, machine);
        let message = format!(
            "machine {} was forgotten without the provider's confirmation, and may still exist",
            machine.name
        );
        event(d, "pool.machine_forgotten", message);
    }
    for secret in state.secrets().filter(|it| it.belongs_to_pool(name)) {
        d.push(crate::AccessChange::SecretRemoved(
            secret.namespace.clone(),
            secret.name.clone(),
        ));
    }
    event(d, "pool.removed", format!("pool {name} removed"));
    d.push(PoolChange::PoolRemoved(name.clone()));
}

/// Records that a machine never became useful. Only a machine that existed counts toward a pause,
/// because replacing it for ever would cost money.
fn record_failure(
    d: &mut ChangeBuilder<'_>,
    pool: &mut PoolRecord,
    machine: &MachineRecord,
    why: &str,
) {
    match machine.phase {
        MachinePhase::Requested => deferral::defer(d, pool, machine, why, Millis(0)),
        _ => count_failure(d, pool, machine, why),
    }
}

/// Counts a machine's failure against its pool. Machines that were planned or requested together
/// fail for the same cause, so they count once.
fn count_failure(
    d: &mut ChangeBuilder<'_>,
    pool: &mut PoolRecord,
    machine: &MachineRecord,
    why: &str,
) {
    let last_counted_at = pool.last_failure.as_ref().map(|(at, _)| *at);
    if last_counted_at.is_some_and(|at| machine.requested <= at) || machine.requested < pool.updated
    {
        return;
    }
    let message = format!("machine {} failed: {why}", machine.name);
    pool.failures = pool.failures.saturating_add(1);
    pool.last_failure = Some((d.now, message.clone()));
    event(d, "pool.machine_failed", message.clone());
    if pool.failures >= PoolRecord::FAILURES_MAX && pool.pause.is_none() {
        let message = format!("paused after {} failed attempts; {message}", pool.failures);
        event(
            d,
            "pool.paused",
            format!("pool {} {message}", pool.spec.name),
        );
        pool.pause = Some(PoolPause {
            since: d.now,
            automatic: true,
            message,
        });
    }
}

/// Pauses the pools of a restored backup. Their machines bear the old cluster's tag, and stop by
/// themselves when they lose contact with it.
pub(crate) fn after_restore(state: &State, now: prism_types::TimeMs) -> Vec<Change> {
    let pause = PoolPause {
        since: now,
        automatic: false,
        message: "paused because it was restored from a backup; check its server addresses, then resume it".to_owned(),
    };
    let restored = |pool: &PoolRecord| PoolRecord {
        created: now,
        pause: Some(pause.clone()),
        ..pool.clone()
    };
    state.pools().map(restored).map(Change::from).collect()
}
