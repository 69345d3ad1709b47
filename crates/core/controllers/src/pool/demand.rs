//! Packs waiting tasks onto free capacity, then onto machines on their way, then onto new machines.

use std::collections::{BTreeMap, BTreeSet};

use prism_state::{
    Job, Node, PoolRecord, QuotaHeadroom, State, infeasible_reason, outlasts, pool_misfit,
};
use prism_types::{Name, Resources, TimeMs};

/// One survey considers this many waiting jobs that have opted in, most urgent first.
const JOBS_MAX: usize = 1_024;

/// The machines that waiting work needs from one pool.
#[derive(Debug, Default)]
pub(super) struct PoolDemand<'a> {
    /// The waiting jobs that the pool's machines can run, most urgent first.
    pub jobs: Vec<&'a Job>,
    /// Their tasks that no present node has room for.
    pub tasks: u32,
    /// The machines on their way that those tasks need.
    pub needed: BTreeSet<&'a Name>,
    /// The additional machines that those tasks need, within the pool's maximum.
    pub new_machines: u32,
    /// The tasks that remain after every pool has grown as far as it may.
    pub unserved: u32,
}

/// A pool's machines that have not joined yet, with the capacity that earlier jobs left.
struct FutureCapacity<'a> {
    pool: &'a PoolRecord,
    starting: Vec<(&'a Name, Resources)>,
    new: Vec<Resources>,
    /// The number of new machines that the pool may request.
    room: u32,
    demand: PoolDemand<'a>,
}

/// The demand on each pool, in the order of [`State::pools`].
pub(super) fn survey(state: &State, now: TimeMs) -> Vec<PoolDemand<'_>> {
    let mut pools: Vec<_> = state
        .pools()
        .map(|pool| FutureCapacity::of(state, pool, now))
        .collect();
    let jobs = waiting_jobs(state);
    let open = state.nodes().filter(|node| node.is_schedulable());
    let mut free: Vec<(&Node, Resources)> = match jobs.is_empty() {
        true => Vec::new(),
        false => open.map(|node| (node, node.free())).collect(),
    };
    let mut quotas: BTreeMap<&Name, Option<QuotaHeadroom>> = BTreeMap::new();
    for job in jobs {
        let namespace = &job.spec().namespace;
        let quota = quotas
            .entry(namespace)
            .or_insert_with(|| headroom(state, namespace));
        let mut tasks = waiting_tasks(job);
        if let Some(quota) = quota {
            tasks = quota.slots(job.task_resources(), tasks);
            quota.take(job.task_resources(), tasks);
        }
        let left = fill_nodes(&mut free, job, tasks, now);
        if tasks > 0 {
            fill_pools(&mut pools, job, left);
        }
    }
    pools.into_iter().map(|pool| pool.demand).collect()
}

fn waiting_jobs(state: &State) -> Vec<&Job> {
    let mut keys = Vec::new();
    // Jobs of one shape have the same `pools`, so other jobs cost nothing here.
    for alike in state.queue_by_shape() {
        let first = alike.first().and_then(|(_, id)| state.job(*id));
        if first.is_some_and(|job| {
            state
                .pools()
                .any(|pool| pool_misfit(pool, job.spec()).is_none())
        }) {
            keys.extend(alike.iter().take(JOBS_MAX));
        }
    }
    keys.sort_unstable();
    let jobs = keys
        .into_iter()
        .filter_map(|(_, id): &(_, _)| state.job(*id));
    jobs.take(JOBS_MAX).collect()
}

pub(super) fn headroom(state: &State, namespace: &Name) -> Option<QuotaHeadroom> {
    let quota = &state.namespace(namespace)?.quota;
    (!quota.is_unlimited()).then(|| quota.headroom(&state.usage(namespace)))
}

/// The tasks that could start now, including those queued on a busy node.
pub(super) fn waiting_tasks(job: &Job) -> u32 {
    if !job.is_schedulable() {
        return 0;
    }
    let queued_on_nodes = job.counts().placed().saturating_sub(job.slots_total());
    (job.startable_len() + queued_on_nodes).min(job.slots_left())
}

/// Takes up to `tasks` of the job out of `free`, and returns their number.
fn take(free: &mut Resources, job: &Job, tasks: u32) -> u32 {
    let count = job.task_resources().times_in(free, tasks);
    *free = free.minus(job.task_resources(), count);
    count
}

/// Returns the number of tasks that do not fit.
fn fill_nodes(nodes: &mut [(&Node, Resources)], job: &Job, tasks: u32, now: TimeMs) -> u32 {
    let mut left = tasks;
    for (node, free) in nodes {
        let (record, spec) = (node.record(), job.spec());
        if left > 0
            && job.task_resources().fits(free)
            && infeasible_reason(record, spec).is_none()
            && !outlasts(record, spec, now)
        {
            let allowed = tasks.saturating_sub(job.awaiting_second_run(record));
            left -= take(free, job, left.min(allowed));
        }
    }
    left
}

fn fill_pools<'a>(pools: &mut [FutureCapacity<'a>], job: &'a Job, tasks: u32) {
    let can_run = |pool: &PoolRecord| {
        pool_misfit(pool, job.spec()).is_none() && job.task_resources().fits(&pool.offered())
    };
    let mut usable: Vec<_> = pools
        .iter_mut()
        .filter(|capacity| can_run(capacity.pool))
        .collect();
    let listed = &job.spec().attached.offload.pools;
    usable.sort_by_key(|capacity| listed.rank(&capacity.pool.spec.name));
    let mut left = tasks;
    for capacity in &mut usable {
        capacity.demand.jobs.push(job);
        capacity.demand.tasks = capacity.demand.tasks.saturating_add(tasks);
        left -= capacity.fill_starting(job, left);
    }
    for capacity in &mut usable {
        left -= capacity.fill_new(job, left);
    }
    for capacity in usable {
        capacity.demand.unserved = capacity.demand.unserved.saturating_add(left);
    }
}

impl<'a> FutureCapacity<'a> {
    fn of(state: &'a State, pool: &'a PoolRecord, now: TimeMs) -> Self {
        let name = &pool.spec.name;
        let starting = state.machines(name).filter(|m| m.phase.is_on_its_way());
        let room = pool.spec.max.saturating_sub(state.machine_count(name));
        Self {
            pool,
            starting: starting
                .map(|m| (&m.name, prism_state::with_any_disk(m.shape)))
                .collect(),
            new: Vec::new(),
            room: if pool.can_grow(now) { room } else { 0 },
            demand: PoolDemand::default(),
        }
    }

    fn fill_starting(&mut self, job: &Job, tasks: u32) -> u32 {
        let mut taken = 0;
        for (name, free) in &mut self.starting {
            let count = take(free, job, tasks - taken);
            if count > 0 {
                self.demand.needed.insert(name);
            }
            taken += count;
        }
        taken
    }

    fn fill_new(&mut self, job: &Job, tasks: u32) -> u32 {
        let mut taken = 0;
        for free in &mut self.new {
            taken += take(free, job, tasks - taken);
        }
        while taken < tasks && self.demand.new_machines < self.room {
            let mut free = self.pool.offered();
            taken += take(&mut free, job, tasks - taken);
            self.new.push(free);
            self.demand.new_machines += 1;
        }
        taken
    }
}
