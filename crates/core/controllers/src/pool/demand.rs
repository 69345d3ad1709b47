//! Estimates how many machines each pool must request from its provider. Pending replicas and waiting
//! tasks are bin-packed onto existing nodes, then onto machines that are starting, then onto new machines.

use std::collections::{BTreeMap, BTreeSet};

use prism_state::{
    AllowanceCheck, AllowanceHolder, InstanceRecord, Job, Node, PoolRecord, QuotaHeadroom, State,
    infeasible_reason, may_outlive_node, pool_instance_mismatch, pool_mismatch,
};
use prism_types::{Name, Resources, TimeMs};

use super::replicas::{self, PendingReplicas};

/// Maximum number of waiting jobs in one estimate, most urgent first. Only jobs that opted in to a pool count.
const JOBS_MAX: usize = 1_024;

/// The machines that waiting work needs from one pool.
#[derive(Debug, Default)]
pub(super) struct PoolDemand<'a> {
    /// The waiting jobs that the pool's machines can run, most urgent first.
    pub jobs: Vec<&'a Job>,
    /// The oldest pending instance of each revision that needs the pool's machines.
    pub replicas: Vec<&'a InstanceRecord>,
    /// The number of those tasks and instances that fit on no existing node.
    pub tasks: u32,
    /// The machines that are still starting and that those tasks need.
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
    new_machines_max: u32,
    demand: PoolDemand<'a>,
}

/// The demand on each pool, in the order of [`State::pools`].
pub(super) fn estimate(state: &State, now: TimeMs) -> Vec<PoolDemand<'_>> {
    let mut pools: Vec<_> = state
        .pools()
        .map(|pool| FutureCapacity::of(state, pool, now))
        .collect();
    let allowances = AllowanceCheck::new(state);
    let mut planned_gpus: BTreeMap<&AllowanceHolder, u32> = BTreeMap::new();
    let jobs = waiting_jobs(state, &allowances);
    let pending = replicas::pending(state);
    let schedulable = state.nodes().filter(|node| node.is_schedulable());
    let mut free: Vec<(&Node, Resources)> = match jobs.is_empty() && pending.is_empty() {
        true => Vec::new(),
        false => schedulable.map(|node| (node, node.free())).collect(),
    };
    let mut quotas: BTreeMap<&Name, Option<QuotaHeadroom>> = BTreeMap::new();
    for group in &pending {
        let namespace = &group.oldest.spec.namespace;
        let quota = quotas
            .entry(namespace)
            .or_insert_with(|| headroom(state, namespace));
        let remaining = group.fill_nodes(&mut free, quota.as_mut(), now);
        if remaining > 0 {
            fill_pools_with_replicas(&mut pools, group, remaining);
        }
    }
    for job in jobs {
        let namespace = &job.spec().namespace;
        let quota = quotas
            .entry(namespace)
            .or_insert_with(|| headroom(state, namespace));
        let mut tasks = waiting_tasks(job);
        let gpu = job.task_resources().gpu.0;
        let limited = allowances
            .of(namespace, job.id().0)
            .into_iter()
            .flatten()
            .filter(|_| gpu > 0);
        for record in limited.clone() {
            let planned = planned_gpus.get(&record.holder).copied().unwrap_or(0);
            let left = allowances.gpus_left(record).unwrap_or(u32::MAX);
            tasks = tasks.min(left.saturating_sub(planned) / gpu);
        }
        if let Some(quota) = quota {
            tasks = quota.slots(job.task_resources(), tasks);
            quota.take(job.task_resources(), tasks);
        }
        for record in limited {
            *planned_gpus.entry(&record.holder).or_default() += gpu * tasks;
        }
        let remaining = fill_nodes(&mut free, job, tasks, now);
        if tasks > 0 {
            fill_pools(&mut pools, job, remaining);
        }
    }
    pools.into_iter().map(|pool| pool.demand).collect()
}

fn waiting_jobs<'a>(state: &'a State, allowances: &AllowanceCheck<'_>) -> Vec<&'a Job> {
    let mut keys = Vec::new();
    // Jobs with the same scheduling shape have the same `pools`, so checking one job covers the whole group.
    for same_shape in state.queue_by_shape() {
        let first = same_shape.first().and_then(|(_, id)| state.job(*id));
        if first.is_some_and(|job| {
            state
                .pools()
                .any(|pool| pool_mismatch(pool, job.spec()).is_none())
        }) {
            let allowed = same_shape.iter().filter(|(_, id)| {
                state
                    .job(*id)
                    .is_some_and(|job| allowances.job_reason(job).is_none())
            });
            keys.extend(allowed.take(JOBS_MAX));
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

/// Subtracts the resources of up to `tasks` tasks from `free`, and returns how many fit.
pub(super) fn take(free: &mut Resources, each: &Resources, tasks: u32) -> u32 {
    let count = each.times_in(free, tasks);
    *free = free.minus(each, count);
    count
}

/// Packs tasks onto existing nodes. Returns the number of tasks that do not fit.
fn fill_nodes(nodes: &mut [(&Node, Resources)], job: &Job, tasks: u32, now: TimeMs) -> u32 {
    let mut remaining = tasks;
    for (node, free) in nodes {
        let (record, spec) = (node.record(), job.spec());
        if remaining > 0
            && job.task_resources().fits(free)
            && infeasible_reason(record, spec).is_none()
            && !may_outlive_node(record, spec, now)
        {
            let allowed = tasks.saturating_sub(job.awaiting_second_run(record));
            remaining -= take(free, job.task_resources(), remaining.min(allowed));
        }
    }
    remaining
}

fn fill_pools<'a>(pools: &mut [FutureCapacity<'a>], job: &'a Job, tasks: u32) {
    let can_run = |pool: &PoolRecord| {
        pool_mismatch(pool, job.spec()).is_none()
            && job.task_resources().fits(&pool.expected_capacity())
    };
    let mut usable: Vec<_> = pools
        .iter_mut()
        .filter(|capacity| can_run(capacity.pool))
        .collect();
    let listed = &job.spec().attached.offload.pools;
    usable.sort_by_key(|capacity| listed.rank(&capacity.pool.spec.name));
    for capacity in &mut usable {
        capacity.demand.jobs.push(job);
    }
    fill_in_order(usable, job.task_resources(), tasks);
}

fn fill_pools_with_replicas<'a>(
    pools: &mut [FutureCapacity<'a>],
    group: &PendingReplicas<'a>,
    count: u32,
) {
    let spec = &group.oldest.spec;
    let mut usable: Vec<_> = pools
        .iter_mut()
        .filter(|capacity| pool_instance_mismatch(capacity.pool, spec).is_none())
        .collect();
    usable.sort_by_key(|capacity| spec.attached.offload.pools.rank(&capacity.pool.spec.name));
    for capacity in &mut usable {
        capacity.demand.replicas.push(group.oldest);
    }
    fill_in_order(usable, &spec.reserves(), count);
}

fn fill_in_order(mut usable: Vec<&mut FutureCapacity<'_>>, each: &Resources, tasks: u32) {
    let mut remaining = tasks;
    for capacity in &mut usable {
        capacity.demand.tasks = capacity.demand.tasks.saturating_add(tasks);
        remaining -= capacity.fill_starting(each, remaining);
    }
    for capacity in &mut usable {
        remaining -= capacity.fill_new(each, remaining);
    }
    for capacity in usable {
        capacity.demand.unserved = capacity.demand.unserved.saturating_add(remaining);
    }
}

impl<'a> FutureCapacity<'a> {
    fn of(state: &'a State, pool: &'a PoolRecord, now: TimeMs) -> Self {
        let name = &pool.spec.name;
        let starting = state.machines(name).filter(|m| m.phase.is_provisioning());
        let new_machines_max = pool.spec.max.saturating_sub(state.machine_count(name));
        Self {
            pool,
            starting: starting
                .map(|m| (&m.name, prism_state::with_unlimited_disk(m.shape)))
                .collect(),
            new: Vec::new(),
            new_machines_max: if pool.can_grow(now) {
                new_machines_max
            } else {
                0
            },
            demand: PoolDemand::default(),
        }
    }

    fn fill_starting(&mut self, each: &Resources, tasks: u32) -> u32 {
        let mut taken = 0;
        for (name, free) in &mut self.starting {
            let count = take(free, each, tasks - taken);
            if count > 0 {
                self.demand.needed.insert(name);
            }
            taken += count;
        }
        taken
    }

    fn fill_new(&mut self, each: &Resources, tasks: u32) -> u32 {
        let mut taken = 0;
        for free in &mut self.new {
            taken += take(free, each, tasks - taken);
        }
        while taken < tasks && self.demand.new_machines < self.new_machines_max {
            let mut free = self.pool.expected_capacity();
            taken += take(&mut free, each, tasks - taken);
            self.new.push(free);
            self.demand.new_machines += 1;
        }
        taken
    }
}
