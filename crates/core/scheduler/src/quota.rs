//! Tracks remaining namespace quota during one scheduling round. Namespaces without limits cost nothing.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use prism_state::{Job, QuotaHeadroom, State};
use prism_types::{JobId, Name, Resources};

use crate::pool::{CandidatePool, PlacementNeeds};

/// Order of service within a quota. The greater rank goes first: higher priority, then longer wait
/// without a concurrency slot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct QuotaRank {
    priority: i32,
    ticket: Reverse<u64>,
}

impl QuotaRank {
    fn of(job: &Job) -> Self {
        let ticket = match job.slots_total() {
            0 => job.stats().ticket(),
            _ => u64::MAX,
        };
        Self {
            priority: job.spec().priority,
            ticket: Reverse(ticket),
        }
    }
}

/// The remaining quota of one limited namespace.
struct QuotaBalance {
    headroom: QuotaHeadroom,
    /// The headroom that remains once every planned job without a concurrency slot gets its first.
    promised: QuotaHeadroom,
    /// The lowest rank among the jobs that were promised a slot.
    last_promised: Option<QuotaRank>,
    /// Whether usage exceeds the quota. Running tasks continue, but no new ones start.
    exceeded: bool,
    /// The headroom once all tasks have finished. Computed lazily, when work is blocked.
    without_tasks: Option<QuotaHeadroom>,
    /// The highest-ranked job that has no slot only because other tasks use up the quota.
    first_waiting: Option<(QuotaRank, JobId)>,
    /// Among the running jobs that the quota limits: the highest priority, and the lowest slot count at that priority.
    first_limited: Option<(i32, Reverse<u32>)>,
    /// Whether an instance is waiting for quota. As on a node, it takes precedence over all tasks.
    instance_waiting: bool,
}

/// The quota balances shared by all planning in a round.
pub(crate) struct Quotas<'a>(RefCell<BTreeMap<&'a Name, QuotaBalance>>);

impl<'a> Quotas<'a> {
    pub fn new(state: &'a State) -> Self {
        let limited = state.namespaces().filter(|(r, _)| !r.quota.is_unlimited());
        let balance = limited.map(|(record, used)| {
            let headroom = record.quota.headroom(&used);
            let balance = QuotaBalance {
                headroom,
                promised: headroom,
                last_promised: None,
                exceeded: record.quota.is_exceeded(&used),
                without_tasks: None,
                first_waiting: None,
                first_limited: None,
                instance_waiting: false,
            };
            (&record.name, balance)
        });
        Self(RefCell::new(balance.collect()))
    }

    /// Number of additional concurrency slots of size `each` that the quota allows, up to `max`.
    pub fn task_slots(&self, namespace: &Name, each: &Resources, max: u32) -> u32 {
        let balance = self.0.borrow();
        balance
            .get(namespace)
            .map_or(max, |balance| balance.headroom.slots(each, max))
    }

    /// Number of additional instances of size `each` that the quota allows, up to `max`.
    pub fn instances(&self, namespace: &Name, each: &Resources, max: u32) -> u32 {
        let balance = self.0.borrow();
        balance.get(namespace).map_or(max, |balance| {
            each.times_in(&balance.headroom.resources, max)
        })
    }

    /// Whether the quota allows another instance. If not, reserves the quota that tasks release.
    pub fn admits(
        &self,
        pool: &CandidatePool<'_>,
        namespace: &Name,
        need: &PlacementNeeds<'_>,
    ) -> bool {
        let admits = self.instances(namespace, &need.limit, 1) > 0;
        let has_jobs = pool.state.queue().next().is_some();
        if !admits && has_jobs && !self.is_reserved_for_instance(namespace) && pool.could_run(need)
        {
            self.reserve_for_instance(pool.state, namespace, &need.limit);
        }
        admits
    }

    /// Reserves released quota for a blocked instance, if it will fit once the tasks have finished.
    fn reserve_for_instance(&self, state: &State, namespace: &Name, need: &Resources) {
        if let Some(balance) = self.0.borrow_mut().get_mut(namespace) {
            let compute = || headroom_without_tasks(state, namespace).unwrap_or(balance.headroom);
            balance.instance_waiting |=
                need.fits(&balance.without_tasks.get_or_insert_with(compute).resources);
        }
    }

    /// Whether the namespace's released quota is reserved for an instance.
    pub fn is_reserved_for_instance(&self, namespace: &Name) -> bool {
        self.0
            .borrow()
            .get(namespace)
            .is_some_and(|balance| balance.instance_waiting)
    }

    /// Charges the quota for `slots` concurrency slots of size `each`.
    pub fn take(&self, namespace: &Name, each: &Resources, slots: u32) {
        if let Some(balance) = self.0.borrow_mut().get_mut(namespace) {
            balance.headroom.take(each, slots);
        }
    }

    /// Charges the quota for an instance.
    pub fn take_instance(&self, namespace: &Name, need: &Resources) {
        if let Some(balance) = self.0.borrow_mut().get_mut(namespace) {
            balance.headroom.resources = balance.headroom.resources.minus(need, 1);
        }
    }

    /// Whether the quota denies a job its first concurrency slot. If so, records that the job is waiting.
    pub fn blocks(&self, state: &State, job: &Job) -> bool {
        let mut balance = self.0.borrow_mut();
        let spec = job.spec();
        let Some(balance) = balance.get_mut(&spec.namespace) else {
            return false;
        };
        let allows_one = |headroom: &QuotaHeadroom| headroom.slots(job.task_resources(), 1) > 0;
        let rank = QuotaRank::of(job);
        let outranks = balance.last_promised.is_some_and(|last| rank > last);
        let fits = allows_one(&balance.headroom) && (outranks || allows_one(&balance.promised));
        let blocked = job.slots_total() == 0 && !fits;
        let compute = || headroom_without_tasks(state, &spec.namespace).unwrap_or(balance.headroom);
        if blocked && allows_one(balance.without_tasks.get_or_insert_with(compute)) {
            balance.first_waiting = balance.first_waiting.max(Some((rank, job.id())));
        }
        blocked
    }

    /// Promises a planned job its first concurrency slot, so that later jobs that exceed the quota are skipped.
    pub fn promise(&self, job: &Job) {
        let mut balance = self.0.borrow_mut();
        let spec = job.spec();
        if let Some(balance) = balance.get_mut(&spec.namespace)
            && job.slots_total() == 0
        {
            balance.promised.take(job.task_resources(), 1);
            let rank = QuotaRank::of(job);
            balance.last_promised = Some(balance.last_promised.map_or(rank, |last| last.min(rank)));
        }
    }

    /// Records that a job with `slots` concurrency slots wants more, if the quota allows no more.
    pub fn record_limited(&self, job: &Job, slots: u32) {
        let spec = job.spec();
        if let Some(balance) = self.0.borrow_mut().get_mut(&spec.namespace)
            && balance.headroom.slots(job.task_resources(), 1) == 0
        {
            balance.first_limited = balance
                .first_limited
                .max(Some((spec.priority, Reverse(slots))));
        }
    }

    /// Whether a job must get no more tasks, so that it releases its concurrency slots as tasks
    /// finish. This applies if:
    ///
    /// - its namespace exceeds the quota;
    /// - an instance, or a job of at least its priority, is waiting for quota; or
    /// - the quota limits a running job of higher priority, or of equal priority with at least two fewer slots.
    pub fn must_yield(&self, job: &Job) -> bool {
        let balance = self.0.borrow();
        let spec = job.spec();
        balance.get(&spec.namespace).is_some_and(|l| {
            l.exceeded
                || l.instance_waiting
                || l.first_limited
                    > Some((spec.priority, Reverse(job.slots_total().saturating_sub(1))))
                || l.first_waiting
                    .is_some_and(|(rank, _)| rank.priority >= spec.priority)
        })
    }

    /// The higher-ranked job for which released quota is reserved. That job may need more than a single slot releases.
    pub fn reserved_for(&self, job: &Job) -> Option<JobId> {
        let balance = self.0.borrow();
        let (rank, id) = balance.get(&job.spec().namespace)?.first_waiting?;
        (rank > QuotaRank::of(job)).then_some(id)
    }
}

/// The namespace's headroom if only its instances were counted.
fn headroom_without_tasks(state: &State, namespace: &Name) -> Option<QuotaHeadroom> {
    let mut used = state.usage(namespace);
    used.instances = 0;
    for node in state.nodes() {
        let jobs = node.slots().keys().filter_map(|id| state.job(*id));
        for job in jobs.filter(|job| job.spec().namespace == *namespace) {
            used.resources = used.resources.minus(&job.granted_on(node.record().no), 1);
        }
    }
    Some(state.namespace(namespace)?.quota.headroom(&used))
}
