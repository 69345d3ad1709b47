//! Delays a pool's next request after a temporary or unexplained failure of its provider.

use prism_types::{Backoff, Millis, TimeMs};

use super::{ChangeBuilder, event};
use crate::{MachineRecord, PoolDeferral, PoolRecord};

const BACKOFF: Backoff = Backoff::from_millis(2_000, 300_000);

/// Waits at least `delay`. Machines that were requested together count as one attempt.
pub(super) fn defer(
    d: &mut ChangeBuilder<'_>,
    pool: &mut PoolRecord,
    machine: &MachineRecord,
    why: &str,
    delay: Millis,
) {
    if machine.requested < pool.updated {
        return;
    }
    let not_before = d.now.after(delay.min(PoolDeferral::DELAY_MAX));
    let mut earlier = 0;
    if let Some(last) = &mut pool.deferral {
        if machine.requested <= last.at {
            last.until = last.until.max(not_before);
            return;
        }
        earlier = last.attempts;
    }
    let message = format!("machine {} was not provided: {why}", machine.name);
    event(d, "pool.machine_failed", message.clone());
    pool.deferral = Some(PoolDeferral {
        attempts: earlier.saturating_add(1),
        at: d.now,
        until: not_before.max(d.now.after(BACKOFF.delay_ms(earlier))),
        message,
    });
}

/// Ends the deferral if `machine`, which the provider has supplied, was requested after it.
pub(super) fn recover(pool: &mut PoolRecord, machine: &MachineRecord, now: TimeMs) {
    pool.deferral
        .take_if(|last| last.at < machine.requested && last.until <= now);
}
