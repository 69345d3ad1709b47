//! Tracks remaining quotas during one scheduling round. Work without limits costs nothing.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use prism_state::{
    AllowanceCheck, AllowanceHolder, InstanceRecord, Job, Quota, QuotaHeadroom, State, Usage,
};
use prism_types::{Id, JobId, Name, Resources};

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

/// The remainder of a namespace's quota, or of a GPU quota.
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

impl QuotaBalance {
    fn new(headroom: QuotaHeadroom, exceeded: bool, without_tasks: Option<QuotaHeadroom>) -> Self {
        Self {
            headroom,
            promised: headroom,
            last_promised: None,
            exceeded,
            without_tasks,
            first_waiting: None,
            first_limited: None,
            instance_waiting: false,
        }
    }

    fn after_tasks(&mut self, state: &State, namespace: &Name) -> QuotaHeadroom {
        let now = self.headroom;
        *self
            .without_tasks
            .get_or_insert_with(|| headroom_without_tasks(state, namespace).unwrap_or(now))
    }
}

/// The quota balances shared by all planning in a round.
pub(crate) struct Quotas<'a> {
    state: &'a State,
    allowances: AllowanceCheck<'a>,
    namespaces: RefCell<BTreeMap<&'a Name, QuotaBalance>>,
    /// Separate balances, so that work without GPUs never yields to work that waits for them.
    gpus: RefCell<BTreeMap<&'a AllowanceHolder, QuotaBalance>>,
}

impl<'a> Quotas<'a> {
    pub fn new(state: &'a State) -> Self {
        let limited = state.namespaces().filter(|(r, _)| !r.quota.is_unlimited());
        let balances = limited.map(|(record, used)| {
            let quota = &record.quota;
            (
                &record.name,
                QuotaBalance::new(quota.headroom(&used), quota.is_exceeded(&used), None),
            )
        });
        Self {
            state,
            allowances: AllowanceCheck::new(state),
            namespaces: RefCell::new(balances.collect()),
            gpus: RefCell::default(),
        }
    }

    /// Visits the namespace's balance, and the GPU balances of `gpu_work`.
    fn visit(
        &self,
        namespace: &Name,
        gpu_work: Option<Id>,
        visit: &mut dyn FnMut(&mut QuotaBalance),
    ) {
        if let Some(balance) = self.namespaces.borrow_mut().get_mut(namespace) {
            visit(balance);
        }
        let Some(id) = gpu_work else { return };
        for record in self.allowances.of(namespace, id).into_iter().flatten() {
            let Some(quota) = record.limits.gpu else {
                continue;
            };
            let used = self.allowances.gpu_use(record);
            let after = |used: u32| {
                let mut headroom = Quota::default().headroom(&Usage::default());
                headroom.resources.gpu.0 = quota.0.saturating_sub(used);
                headroom
            };
            let new = || {
                QuotaBalance::new(
                    after(used.total),
                    used.total > quota.0,
                    Some(after(used.instances)),
                )
            };
            visit(
                self.gpus
                    .borrow_mut()
                    .entry(&record.holder)
                    .or_insert_with(new),
            );
        }
    }

    fn visit_job(&self, job: &Job, mut visit: impl FnMut(&mut QuotaBalance)) {
        let gpu_work = (job.task_resources().gpu.0 > 0).then_some(job.id().0);
        self.visit(&job.spec().namespace, gpu_work, &mut visit);
    }

    /// Visits the balances that can keep an instance waiting.
    fn visit_instance(&self, instance: &InstanceRecord, mut visit: impl FnMut(&mut QuotaBalance)) {
        let adds_gpus =
            instance.spec.resources.gpu.0 > 0 && !self.state.continues_service(instance);
        self.visit(
            &instance.spec.namespace,
            adds_gpus.then_some(instance.id.0),
            &mut visit,
        );
    }

    /// Number of additional concurrency slots that a job's quotas allow, up to `max`.
    pub fn task_slots(&self, job: &Job, mut max: u32) -> u32 {
        if self.allowances.holds_job(job) {
            return 0;
        }
        self.visit_job(job, |it| max = it.headroom.slots(job.task_resources(), max));
        max
    }

    /// Number of additional instances like this one that the quotas allow, up to `max`.
    pub fn instances(&self, instance: &InstanceRecord, mut max: u32) -> u32 {
        self.visit_instance(instance, |it| {
            max = instance
                .spec
                .charged()
                .times_in(&it.headroom.resources, max)
        });
        max
    }

    /// Whether the quotas allow an instance. If not, reserves the quota that tasks release, provided
    /// that the instance fits once they have finished.
    pub fn admits(
        &self,
        pool: &CandidatePool<'_>,
        instance: &InstanceRecord,
        need: &PlacementNeeds<'_>,
    ) -> bool {
        if self.allowances.holds_instance(instance) {
            return false;
        }
        let (state, mut admits) = (self.state, true);
        self.visit_instance(instance, |it| {
            if need.limit.fits(&it.headroom.resources) {
                return;
            }
            admits = false;
            if !it.instance_waiting && state.queue().next().is_some() && pool.could_run(need) {
                it.instance_waiting = need
                    .limit
                    .fits(&it.after_tasks(state, &instance.spec.namespace).resources);
            }
        });
        admits
    }

    /// Whether released quota that the job needs is reserved for an instance.
    pub fn is_reserved_for_instance(&self, job: &Job) -> bool {
        let mut is_reserved = false;
        self.visit_job(job, |it| is_reserved |= it.instance_waiting);
        is_reserved
    }

    /// Charges the quotas for `slots` concurrency slots of size `each`.
    pub fn take(&self, job: &Job, each: &Resources, slots: u32) {
        self.visit_job(job, |it| it.headroom.take(each, slots));
    }

    /// Charges the quotas for an instance.
    pub fn take_instance(&self, instance: &InstanceRecord) {
        let need = instance.spec.charged();
        let gpu_work = (need.gpu.0 > 0).then_some(instance.id.0);
        self.visit(&instance.spec.namespace, gpu_work, &mut |it| {
            it.headroom.resources = it.headroom.resources.minus(&need, 1)
        });
    }

    /// Whether a quota denies a job its first concurrency slot. If so, records that the job is waiting.
    pub fn blocks(&self, state: &State, job: &Job) -> bool {
        if job.slots_total() > 0 {
            return false;
        }
        if self.allowances.holds_job(job) {
            return true;
        }
        let allows_one = |headroom: &QuotaHeadroom| headroom.slots(job.task_resources(), 1) > 0;
        let mut blocked = false;
        self.visit_job(job, |it| {
            let rank = QuotaRank::of(job);
            let outranks = it.last_promised.is_some_and(|last| rank > last);
            let fits = allows_one(&it.headroom) && (outranks || allows_one(&it.promised));
            blocked |= !fits;
            if !fits && allows_one(&it.after_tasks(state, &job.spec().namespace)) {
                it.first_waiting = it.first_waiting.max(Some((rank, job.id())));
            }
        });
        blocked
    }

    /// Promises a planned job its first concurrency slot, so that later jobs that exceed the quota are skipped.
    pub fn promise(&self, job: &Job) {
        if job.slots_total() == 0 {
            self.visit_job(job, |it| {
                it.promised.take(job.task_resources(), 1);
                let rank = QuotaRank::of(job);
                it.last_promised = Some(it.last_promised.map_or(rank, |last| last.min(rank)));
            });
        }
    }

    /// Records that a job with `slots` concurrency slots wants more, if a quota allows no more.
    pub fn record_limited(&self, job: &Job, slots: u32) {
        self.visit_job(job, |it| {
            if it.headroom.slots(job.task_resources(), 1) == 0 && !self.allowances.holds_job(job) {
                it.first_limited = it
                    .first_limited
                    .max(Some((job.spec().priority, Reverse(slots))));
            }
        });
    }

    /// Whether a job must get no more tasks, so that it releases its concurrency slots as tasks
    /// finish. This applies if:
    ///
    /// - a quota is exceeded, or an allowance is used up;
    /// - an instance, or a job of at least its priority, is waiting for quota; or
    /// - the quota limits a running job of higher priority, or of equal priority with at least two fewer slots.
    pub fn must_yield(&self, job: &Job) -> bool {
        let priority = job.spec().priority;
        let mut yields = self.allowances.holds_job(job);
        self.visit_job(job, |it| {
            yields |= it.exceeded
                || it.instance_waiting
                || it.first_limited
                    > Some((priority, Reverse(job.slots_total().saturating_sub(1))))
                || it
                    .first_waiting
                    .is_some_and(|(rank, _)| rank.priority >= priority);
        });
        yields
    }

    /// The higher-ranked job for which released quota is reserved. That job may need more than a single slot releases.
    pub fn reserved_for(&self, job: &Job) -> Option<JobId> {
        let mut first = None;
        self.visit_job(job, |it| first = it.first_waiting.max(first));
        let (rank, id) = first?;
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
