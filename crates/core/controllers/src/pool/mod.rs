//! The pool controller: plans machines for waiting work, and retires those that are not needed.
//! One visit covers all pools, because a job that may use several must be counted only once.

mod calls;
mod demand;
mod explain;
mod machine;

use prism_state::{
    AccessChange, Change, ClusterChange, Command, InstanceChange, JobChange, MachinePhase,
    PoolCommand, PoolRecord, State,
};
use prism_types::{Millis, TimeMs};

pub use calls::{DueCalls, ProviderCall, ProviderSchedule};
pub use explain::{
    PoolExplanation, PoolReason, explain_pool, explain_pools, explain_pools_for_job,
};

use crate::Reconciled;
use demand::PoolDemand;

/// Delay between a change and the visit. Placement runs first, and a burst causes one visit.
pub(crate) const VISIT_DELAY: Millis = Millis(200);
/// Maximum number of a pool's machines that are on their way at once.
const STARTING_MAX: u32 = 50;

/// Collects a visit's commands and its earliest timer.
struct Visit {
    now: TimeMs,
    reconciled: Reconciled,
}

impl Visit {
    fn push(&mut self, command: PoolCommand) {
        self.reconciled.commands.push(Command::Pool(command));
    }

    /// Whether `time` has come. If not, the pools are visited again then.
    fn has_passed(&mut self, time: TimeMs) -> bool {
        if time > self.now {
            let wake_at = self.reconciled.wake_at.get_or_insert(time);
            *wake_at = time.min(*wake_at);
        }
        time <= self.now
    }
}

pub(crate) fn reconcile(state: &State, now: TimeMs) -> Reconciled {
    let mut visit = Visit {
        now,
        reconciled: Reconciled::default(),
    };
    let demands = demand::survey(state, now);
    for (pool, demand) in state.pools().zip(&demands) {
        let name = &pool.spec.name;
        // First, because retiring a failed machine can start a delay that forbids planning.
        let count = machines_to_plan(state, pool, demand);
        if count > 0 {
            visit.push(PoolCommand::Plan(name.clone(), count));
        }
        if let Some(until) = pool.backoff_until(now) {
            visit.has_passed(until);
        }
        machine::review_all(state, pool, demand, &mut visit);
        if pool.deleting && state.machine_count(name) == 0 {
            visit.push(PoolCommand::Delete {
                pool: name.clone(),
                force: false,
            });
        }
    }
    visit.reconciled
}

fn starting_count(state: &State, pool: &PoolRecord) -> u32 {
    let machines = state.machines(&pool.spec.name);
    machines
        .map(|m| u32::from(m.phase < MachinePhase::Ready))
        .sum()
}

fn machines_to_plan(state: &State, pool: &PoolRecord, demand: &PoolDemand<'_>) -> u32 {
    // After a failure, one machine at a time shows whether the provider works again.
    let limit = if pool.failures > 0 { 1 } else { STARTING_MAX };
    demand
        .new_machines
        .min(limit.saturating_sub(starting_count(state, pool)))
}

/// Whether a change can alter what the pools need.
pub(crate) fn is_affected_by(change: &Change) -> bool {
    matches!(
        change,
        Change::Pool(_)
            | Change::Cluster(ClusterChange::Node(_))
            | Change::Cluster(ClusterChange::NodeRemoved(_))
            | Change::Job(JobChange::Added(..))
            | Change::Job(JobChange::Put(_))
            | Change::Job(JobChange::Spec(..))
            | Change::Job(JobChange::Block { .. })
            | Change::Job(JobChange::Slots { .. })
            | Change::Instance(InstanceChange::Put(_))
            | Change::Access(AccessChange::Namespace(_))
    )
}
