//! Decides which provider calls are due. The schedule lives in the leader's memory; a new leader
//! starts with an empty one, and so lists every pool and repeats every removal.

use std::collections::{BTreeMap, BTreeSet};

use prism_state::{MachinePhase, MachineRecord, PoolDeferral, PoolRecord, State};
use prism_types::{Millis, Name, TimeMs};

/// Maximum number of concurrent `create` calls for a pool, and likewise of `remove` calls.
const CONCURRENT_CALLS: usize = 8;
const INTERVAL_MIN: Millis = Millis(1_000);
/// The longest wait between listings of a pool with machines, and between repeated removals.
const INTERVAL_MAX: Millis = Millis(60_000);
/// The wait between listings of a pool without machines, which look only for unrecorded ones.
const EMPTY_INTERVAL: Millis = Millis(600_000);

/// A call to a pool's provider.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProviderCall {
    /// Propose `Launch`. Only if that commits, call `create` and propose `Created`.
    Create {
        /// The pool.
        pool: Name,
        /// The machine.
        machine: Name,
    },
    /// Call `remove` and propose `Removed`.
    Remove {
        /// The pool.
        pool: Name,
        /// The machine.
        machine: Name,
    },
    /// Call `list` and propose `Listed`.
    List {
        /// The pool.
        pool: Name,
    },
}

impl ProviderCall {
    /// The pool whose provider is called.
    pub fn pool(&self) -> &Name {
        let (Self::Create { pool, .. } | Self::Remove { pool, .. } | Self::List { pool }) = self;
        pool
    }
}

/// The result of [`ProviderSchedule::due`].
#[derive(Debug, Default)]
pub struct DueCalls {
    /// The calls to start. Report the end of each to [`ProviderSchedule::finished`].
    pub calls: Vec<ProviderCall>,
    /// When to ask again, unless a call finishes or a pool record changes first.
    pub wake_at: Option<TimeMs>,
}

/// Tracks running calls and paces repeated ones.
#[derive(Clone, Debug, Default)]
pub struct ProviderSchedule {
    running: BTreeSet<ProviderCall>,
    /// When each call ended, and the delay that the provider requested.
    finished: BTreeMap<ProviderCall, (TimeMs, Millis)>,
}

impl ProviderSchedule {
    /// Returns the calls to start now, and marks them as running.
    pub fn due(&mut self, state: &State, now: TimeMs) -> DueCalls {
        // A time in the future means that the clock jumped back.
        self.finished
            .retain(|call, (at, _)| *at <= now && is_relevant(state, call));
        let mut due = DueCalls::default();
        for pool in state.pools() {
            let name = &pool.spec.name;
            for machine in state.machines(name) {
                let (pool_name, machine_name) = (name.clone(), machine.name.clone());
                match machine.phase {
                    MachinePhase::Planned if pool.can_grow(now) => {
                        let call = ProviderCall::Create {
                            pool: pool_name,
                            machine: machine_name,
                        };
                        self.offer(call, |last| last.after(INTERVAL_MIN), now, &mut due);
                    }
                    MachinePhase::Removing => {
                        let call = ProviderCall::Remove {
                            pool: pool_name,
                            machine: machine_name,
                        };
                        let wait = |last: TimeMs| {
                            last.since(machine.since).clamp(Millis(2_000), INTERVAL_MAX)
                        };
                        self.offer(call, |last| last.after(wait(last)), now, &mut due);
                    }
                    _ => {}
                }
            }
            let call = ProviderCall::List { pool: name.clone() };
            self.offer(call, |last| next_listing(state, pool, last), now, &mut due);
        }
        due
    }

    /// Records that a call has ended and that its result was proposed.
    pub fn finished(&mut self, call: &ProviderCall, now: TimeMs) {
        self.finished_with_delay(call, now, Millis(0));
    }

    /// Like [`Self::finished`], and does not repeat the call before the provider's `delay` is over.
    pub fn finished_with_delay(&mut self, call: &ProviderCall, now: TimeMs, delay: Millis) {
        self.running.remove(call);
        let delay = delay.min(PoolDeferral::DELAY_MAX);
        self.finished.insert(call.clone(), (now, delay));
    }

    /// `repeat_at` gives the time of the next call from the end of the last one.
    fn offer(
        &mut self,
        call: ProviderCall,
        repeat_at: impl Fn(TimeMs) -> TimeMs,
        now: TimeMs,
        due: &mut DueCalls,
    ) {
        let is_alike = |other: &&ProviderCall| {
            other.pool() == call.pool()
                && core::mem::discriminant(*other) == core::mem::discriminant(&call)
        };
        if self.running.contains(&call)
            || self.running.iter().filter(is_alike).count() >= CONCURRENT_CALLS
        {
            return;
        }
        let next = |&(last, delay): &(TimeMs, Millis)| repeat_at(last).max(last.after(delay));
        match self.finished.get(&call).map(next) {
            Some(at) if at > now => {
                due.wake_at = Some(due.wake_at.map_or(at, |other| other.min(at)))
            }
            _ => {
                self.running.insert(call.clone());
                due.calls.push(call);
            }
        }
    }
}

fn is_relevant(state: &State, call: &ProviderCall) -> bool {
    match call {
        ProviderCall::Create { pool, machine } | ProviderCall::Remove { pool, machine } => {
            state.machine(pool, machine).is_some()
        }
        ProviderCall::List { pool } => state.pool(pool).is_some(),
    }
}

/// Listings are frequent just after a machine changes phase, and slow down while nothing happens.
fn next_listing(state: &State, pool: &PoolRecord, last: TimeMs) -> TimeMs {
    let for_machine = |machine: &MachineRecord| match machine.phase {
        MachinePhase::Planned | MachinePhase::Ready | MachinePhase::Draining => {
            last.after(INTERVAL_MAX)
        }
        MachinePhase::Requested | MachinePhase::Starting | MachinePhase::Removing => {
            let wait = Millis(last.since(machine.since).0 / 4).clamp(INTERVAL_MIN, INTERVAL_MAX);
            last.max(machine.since).after(wait)
        }
    };
    let idle = match (pool.updated > last, &pool.listing_error) {
        (true, _) => last.after(INTERVAL_MIN),
        (false, Some(_)) => last.after(INTERVAL_MAX),
        (false, None) => last.after(EMPTY_INTERVAL),
    };
    state
        .machines(&pool.spec.name)
        .map(for_machine)
        .fold(idle, Ord::min)
}
