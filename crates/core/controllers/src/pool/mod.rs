//! The pool controller: plans new machines for waiting work, and retires those that are not needed.
//! One reconcile pass covers all pools, because a job that may use several must be counted only
//! once.

mod calls;
mod demand;
mod explain;
mod machine;
mod replicas;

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

/// Delay between a change and reconciliation. It lets placement run first, and merges a burst of
/// changes into one pass.
pub(crate) const RECONCILE_DELAY: Millis = Millis(200);
/// Maximum number of a pool's machines that may be starting at once.
const STARTING_MAX: u32 = 50;

/// Collects the commands and the earliest wake-up time of one reconcile pass.
struct ReconcilePass {
    now: TimeMs,
    reconciled: Reconciled,
}

impl ReconcilePass {
    fn push(&mut self, command: PoolCommand) {
        self.reconciled.commands.push(Command::Pool(command));
    }

    /// Whether `time` has been reached. If not, schedules another pass for that time.
    fn has_passed(&mut self, time: TimeMs) -> bool {
        if time > self.now {
            let wake_at = self.reconciled.wake_at.get_or_insert(time);
            *wake_at = time.min(*wake_at);
        }
        time <= self.now
    }
}

pub(crate) fn reconcile(state: &State, now: TimeMs) -> Reconciled {
    let mut pass = ReconcilePass {
        now,
        reconciled: Reconciled::default(),
    };
    let demands = demand::estimate(state, now);
    for pending in replicas::pending(state) {
        pass.has_passed(pending.overdue_at());
    }
    for (pool, demand) in state.pools().zip(&demands) {
        let name = &pool.spec.name;
        // Plan before retiring, because retiring a failed machine can start a backoff that forbids planning.
        let count = machines_to_plan(state, pool, demand);
        if count > 0 {
            pass.push(PoolCommand::Plan(name.clone(), count));
        }
        if let Some(until) = pool.backoff_until(now) {
            pass.has_passed(until);
        }
        machine::reconcile_machines(state, pool, demand, &mut pass);
        if pool.deleting && state.machine_count(name) == 0 {
            pass.push(PoolCommand::Delete {
                pool: name.clone(),
                force: false,
            });
        }
    }
    pass.reconciled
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
    let count = demand
        .new_machines
        .min(limit.saturating_sub(starting_count(state, pool)));
    if pool.deferral.is_none() {
        return count;
    }
    // A busy provider gets one request at a time.
    let mut machines = state.machines(&pool.spec.name);
    let is_waiting = machines.any(|m| m.phase < MachinePhase::Starting);
    count.min(u32::from(!is_waiting))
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
