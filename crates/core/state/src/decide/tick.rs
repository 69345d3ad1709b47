//! Processes deadlines. Work per tick is bounded, and the next tick handles the rest.

use std::sync::Arc;

use super::draft::ChangeBuilder;
use crate::cluster::decide::drain;
use crate::instances::decide::instance;
use crate::jobs::decide::finish_sweep;
use crate::jobs::decide::memory_step::DueRetries;
use crate::{AccessChange, ClusterChange, RemovedKind, RemovedRecord, Reply};

/// Maximum number of timers of each kind per tick.
const TIMERS_PER_TICK: usize = 20_000;

pub(crate) fn tick(d: &mut ChangeBuilder<'_>) -> Reply {
    let index = &d.state.index;
    let now = d.now;
    let mut retries = DueRetries::default();
    for (_, job, task) in index
        .jobs
        .retry_timers
        .iter()
        .take_while(|(at, ..)| *at <= now)
        .take(TIMERS_PER_TICK)
    {
        retries.requeue(d, *job, *task);
    }
    let timers = index.instances.timers.iter();
    for (_, id) in timers
        .take_while(|(at, _)| *at <= now)
        .take(TIMERS_PER_TICK)
    {
        match d.state.instances.get(id) {
            Some(dead) if dead.state.is_final() => {
                instance::forget(d, dead);
                if dead.is_kept() {
                    d.push(ClusterChange::Removed(RemovedRecord {
                        id: id.0,
                        kind: RemovedKind::Sandbox,
                        name: dead.spec.name.clone(),
                        group: None,
                        namespace: dead.spec.namespace.clone(),
                        at: now,
                        why: match dead.paused_since() {
                            Some(_) => "with its files, when its pause retention expired",
                            None => "with its files, an hour after its lifetime expired",
                        }
                        .to_owned(),
                    }));
                }
            }
            Some(alive) => crate::instances::decide::pause::expire(d, alive),
            None => {}
        }
    }
    if d.state.agents.next_timer().is_some_and(|at| at <= now) {
        let command = crate::agents::decide::types::tick_command(d.state, now);
        crate::agents::decide::notify(d, &command);
    }
    crate::allowances::command::tick(d);
    drain::tick(d);
    finish_sweep::tick(d);
    let timers = index.access.join_token_timer.iter();
    for (_, id) in timers
        .take_while(|(at, _)| *at <= now)
        .take(TIMERS_PER_TICK)
    {
        d.push(AccessChange::JoinTokenRemoved(*id));
    }
    let timers = index.cluster.key_timer.iter();
    for (_, key) in timers
        .take_while(|(at, _)| *at <= now)
        .take(TIMERS_PER_TICK)
    {
        d.push(ClusterChange::KeyRemoved(Arc::clone(key)));
    }
    Reply::Ok
}
