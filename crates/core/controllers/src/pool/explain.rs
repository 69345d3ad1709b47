//! Explains why a pool does or does not request a machine.

use prism_state::{Job, MachinePhase, PoolRecord, State, pool_mismatch};
use prism_types::TimeMs;

use super::demand::{self, PoolDemand};

/// The reason for a pool's next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PoolReason {
    /// The pool cannot run the job.
    Unsuitable,
    /// The pool is being removed.
    Deleting,
    /// The pool is paused.
    Paused,
    /// No work needs another machine.
    NoDemand,
    /// The pool waits after a failed attempt.
    BackingOff,
    /// Machines are being requested or are starting.
    Starting,
    /// The pool has its maximum number of machines.
    AtMaximum,
    /// Another pool serves the waiting work.
    OtherPool,
}

impl PoolReason {
    /// The name in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unsuitable => "unsuitable",
            Self::Deleting => "deleting",
            Self::Paused => "paused",
            Self::NoDemand => "no_demand",
            Self::BackingOff => "backing_off",
            Self::Starting => "starting",
            Self::AtMaximum => "at_maximum",
            Self::OtherPool => "other_pool",
        }
    }
}

/// Why a machine is or is not requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolExplanation {
    /// The deciding cause.
    pub reason: PoolReason,
    /// The explanation, with the provider's own message if there is one.
    pub message: String,
    /// Waiting tasks that the pool could run and that fit on no existing node.
    pub waiting_tasks: u32,
}

/// Explains a pool with regard to all waiting work.
pub fn explain_pool(state: &State, pool: &PoolRecord, now: TimeMs) -> PoolExplanation {
    let mut demands = state.pools().zip(demand::estimate(state, now));
    let own = demands.find(|(other, _)| other.spec.name == pool.spec.name);
    explain(
        state,
        pool,
        &own.map(|(_, demand)| demand).unwrap_or_default(),
        now,
    )
}

/// Explains every pool with regard to all waiting work.
pub fn explain_pools(state: &State, now: TimeMs) -> Vec<(&PoolRecord, PoolExplanation)> {
    let demands = state.pools().zip(demand::estimate(state, now));
    let explanations = demands.map(|(pool, demand)| (pool, explain(state, pool, &demand, now)));
    explanations.collect()
}

/// Explains every pool with regard to one job, including the pools that it cannot use.
pub fn explain_pools_for_job<'a>(
    state: &'a State,
    job: &Job,
    now: TimeMs,
) -> Vec<(&'a PoolRecord, PoolExplanation)> {
    let demands = state.pools().zip(demand::estimate(state, now));
    let explanations = demands.map(|(pool, demand)| {
        let simple = |reason, message| PoolExplanation {
            reason,
            message,
            waiting_tasks: 0,
        };
        let explanation = match pool_mismatch(pool, job.spec()) {
            Some(why) => simple(
                PoolReason::Unsuitable,
                format!("no machine is requested: the pool {why}"),
            ),
            None if demand.jobs.iter().any(|other| other.id() == job.id()) => {
                explain(state, pool, &demand, now)
            }
            None => simple(
                PoolReason::NoDemand,
                format!(
                    "no machine is requested: {}",
                    why_not_waiting(state, pool, job)
                ),
            ),
        };
        (pool, explanation)
    });
    explanations.collect()
}

fn why_not_waiting(state: &State, pool: &PoolRecord, job: &Job) -> &'static str {
    let quota = demand::headroom(state, &job.spec().namespace);
    if job.is_schedulable() && job.slots_left() == 0 {
        "the job has reached its `concurrency`"
    } else if demand::waiting_tasks(job) == 0 {
        "the job has no task that is waiting for capacity"
    } else if prism_state::AllowanceCheck::new(state)
        .job_reason(job)
        .is_some()
    {
        "an allowance or GPU quota allows no more tasks"
    } else if quota.is_some_and(|quota| quota.slots(job.task_resources(), 1) == 0) {
        "the namespace's quota allows no more tasks"
    } else if !job.task_resources().fits(&pool.expected_capacity()) {
        "the pool's machines are too small for the aggregate"
    } else {
        "more urgent jobs come first"
    }
}

fn explain(
    state: &State,
    pool: &PoolRecord,
    demand: &PoolDemand<'_>,
    now: TimeMs,
) -> PoolExplanation {
    let (reason, mut message) = cause(state, pool, demand, now);
    let mut machines = state.machines(&pool.spec.name);
    if let Some(error) = &pool.listing_error {
        message += &format!("; the provider's listing fails: {error}");
    } else if let Some((name, error)) = machines.find_map(|m| Some((&m.name, m.error.as_ref()?))) {
        message += &format!("; the last call for machine {name} failed: {error}");
    }
    PoolExplanation {
        reason,
        message,
        waiting_tasks: demand.tasks,
    }
}

fn cause(
    state: &State,
    pool: &PoolRecord,
    demand: &PoolDemand<'_>,
    now: TimeMs,
) -> (PoolReason, String) {
    let (name, max) = (&pool.spec.name, pool.spec.max);
    let not_requested = |reason, why: &str| (reason, format!("no machine is requested: {why}"));
    let starting =
        super::starting_count(state, pool) + super::machines_to_plan(state, pool, demand);
    if pool.deleting {
        let why = format!(
            "the pool is being removed; machines left: {}",
            state.machine_count(name)
        );
        return not_requested(PoolReason::Deleting, &why);
    }
    if let Some(pause) = &pool.pause {
        let why = format!(
            "the pool is {}; continue with `prismctl pool resume {name}`",
            pause.message
        );
        return not_requested(PoolReason::Paused, &why);
    }
    if demand.tasks == 0 {
        return not_requested(
            PoolReason::NoDemand,
            "no work that can use the pool is waiting for capacity",
        );
    }
    if let Some((until, failure)) = pool.backoff().filter(|(until, _)| *until > now) {
        let why = format!(
            "the next attempt is in {}, because {failure}",
            until.since(now)
        );
        return not_requested(PoolReason::BackingOff, &why);
    }
    if !demand.needed.is_empty() || demand.new_machines > 0 {
        let mut message = format!(
            "machines on their way: {starting}; waiting tasks: {}",
            demand.tasks
        );
        if demand.unserved > 0 {
            message += &format!("; the pool's maximum is {max}");
        }
        return (PoolReason::Starting, message);
    }
    if demand.unserved == 0 {
        return not_requested(
            PoolReason::OtherPool,
            "another pool provides machines for the waiting work",
        );
    }
    let mut why = format!("the pool has reached its maximum of {max}");
    let removing = state
        .machines(name)
        .filter(|m| m.phase == MachinePhase::Removing)
        .count();
    if removing > 0 {
        why += &format!(", including {removing} whose removal the provider has not confirmed");
    }
    not_requested(PoolReason::AtMaximum, &why)
}
