//! Tracks remaining namespace quota during one scheduling round. Namespaces without limits cost nothing.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use prism_state::{Job, QuotaHeadroom, State};
use prism_types::{JobId, Name, Resources};

use crate::pool::{PlacementNeeds, Pool};

/// Who is served first within a quota is greater: the more urgent, then who has been without a place for longer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct QuotaRank {
    priority: i32,
    ticket: Reverse<u64>,
}

impl QuotaRank {
    fn of(job: &Job) -> Self {
        let ticket = match job.lanes_total() {
            0 => job.seen().ticket(),
            _ => u64::MAX,
        };
        Self {
            priority: job.spec().priority,
            ticket: Reverse(ticket),
        }
    }
}

/// One namespace with a limit.
struct QuotaBalance {
    room: QuotaHeadroom,
    /// What is left when each job of the round that has nothing yet gets its first lane.
    promised: QuotaHeadroom,
    /// The last in rank of those.
    last_promised: Option<QuotaRank>,
    /// More is in use than allowed: what runs goes on, and nothing follows it.
    exceeded: bool,
    /// What there is once its tasks have ended; reckoned when a job is held back.
    without_tasks: Option<QuotaHeadroom>,
    /// The first in rank of the jobs that only the quota keeps from having anything until then.
    waits: Option<(QuotaRank, JobId)>,
    /// Of the jobs that run and would run more but for the quota: the highest priority, and the fewest lanes of that.
    short: Option<(i32, Reverse<u32>)>,
    /// An instance waits so; as on a node, it goes before all tasks.
    instance_waits: bool,
}

/// Shared by everything that a round plans.
pub(crate) struct Quotas<'a>(RefCell<BTreeMap<&'a Name, QuotaBalance>>);

impl<'a> Quotas<'a> {
    pub fn new(state: &'a State) -> Self {
        let limited = state.namespaces().filter(|(r, _)| !r.quota.is_unlimited());
        let left = limited.map(|(record, used)| {
            let room = record.quota.room(&used);
            let left = QuotaBalance {
                room,
                promised: room,
                last_promised: None,
                exceeded: record.quota.is_exceeded(&used),
                without_tasks: None,
                waits: None,
                short: None,
                instance_waits: false,
            };
            (&record.name, left)
        });
        Self(RefCell::new(left.collect()))
    }

    /// How many more lanes of `each` a namespace may have, at most `most`.
    pub fn lanes(&self, namespace: &Name, each: &Resources, most: u32) -> u32 {
        let left = self.0.borrow();
        left.get(namespace)
            .map_or(most, |left| left.room.lanes(each, most))
    }

    /// How many more instances of `each` a namespace may have, at most `most`.
    pub fn instances(&self, namespace: &Name, each: &Resources, most: u32) -> u32 {
        let left = self.0.borrow();
        left.get(namespace)
            .map_or(most, |left| each.times_in(&left.room.resources, most))
    }

    /// Whether the quota allows another instance. If not, reserves the quota that tasks release.
    pub fn admits(&self, pool: &Pool<'_>, namespace: &Name, need: &PlacementNeeds<'_>) -> bool {
        let admits = self.instances(namespace, &need.limit, 1) > 0;
        let has_jobs = pool.state.queue().next().is_some();
        if !admits && has_jobs && !self.is_kept_for_instance(namespace) && pool.could_run(need) {
            self.keep_for_instance(pool.state, namespace, &need.limit);
        }
        admits
    }

    /// Keeps what comes free for an instance that has no room in the quota, if it has once tasks have ended.
    fn keep_for_instance(&self, state: &State, namespace: &Name, need: &Resources) {
        if let Some(left) = self.0.borrow_mut().get_mut(namespace) {
            let reckon = || room_without_tasks(state, namespace).unwrap_or(left.room);
            left.instance_waits |=
                need.fits(&left.without_tasks.get_or_insert_with(reckon).resources);
        }
    }

    /// Whether what comes free of a namespace's quota is kept for an instance.
    pub fn is_kept_for_instance(&self, namespace: &Name) -> bool {
        self.0
            .borrow()
            .get(namespace)
            .is_some_and(|left| left.instance_waits)
    }

    /// Takes `lanes` lanes of `each`.
    pub fn take(&self, namespace: &Name, each: &Resources, lanes: u32) {
        if let Some(left) = self.0.borrow_mut().get_mut(namespace) {
            left.room.take(each, lanes);
        }
    }

    /// Takes an instance's resources.
    pub fn take_instance(&self, namespace: &Name, need: &Resources) {
        if let Some(left) = self.0.borrow_mut().get_mut(namespace) {
            left.room.resources = left.room.resources.minus(need, 1);
        }
    }

    /// Whether a job has nothing, and may have nothing by its quota alone. Remembers that it waits.
    pub fn holds_back(&self, state: &State, job: &Job) -> bool {
        let mut left = self.0.borrow_mut();
        let spec = job.spec();
        let Some(left) = left.get_mut(&spec.namespace) else {
            return false;
        };
        let first = |room: &QuotaHeadroom| room.lanes(job.each(), 1) > 0;
        let rank = QuotaRank::of(job);
        let goes_before = left.last_promised.is_some_and(|last| rank > last);
        let has_room = first(&left.room) && (goes_before || first(&left.promised));
        let back = job.lanes_total() == 0 && !has_room;
        let reckon = || room_without_tasks(state, &spec.namespace).unwrap_or(left.room);
        if back && first(left.without_tasks.get_or_insert_with(reckon)) {
            left.waits = left.waits.max(Some((rank, job.id())));
        }
        back
    }

    /// Promises a job that is planned its first lane, so that those behind it that the quota has no room for are passed over.
    pub fn promise(&self, job: &Job) {
        let mut left = self.0.borrow_mut();
        let spec = job.spec();
        if let Some(left) = left.get_mut(&spec.namespace)
            && job.lanes_total() == 0
        {
            left.promised.take(job.each(), 1);
            let rank = QuotaRank::of(job);
            left.last_promised = Some(left.last_promised.map_or(rank, |last| last.min(rank)));
        }
    }

    /// Remembers a job that has so many lanes and tasks for more, if the quota has no room for another.
    pub fn note_short(&self, job: &Job, lanes: u32) {
        let spec = job.spec();
        if let Some(left) = self.0.borrow_mut().get_mut(&spec.namespace)
            && left.room.lanes(job.each(), 1) == 0
        {
            left.short = left.short.max(Some((spec.priority, Reverse(lanes))));
        }
    }

    /// Whether a job is to get nothing after what it has, so that its lanes come free as its tasks end: its namespace uses
    /// more than it may, or an instance or a job that is as urgent or more waits for the quota, or a job is short of it that is more urgent,
    /// or as urgent with two lanes fewer.
    pub fn gives_way(&self, job: &Job) -> bool {
        let left = self.0.borrow();
        let spec = job.spec();
        left.get(&spec.namespace).is_some_and(|l| {
            l.exceeded
                || l.instance_waits
                || l.short > Some((spec.priority, Reverse(job.lanes_total().saturating_sub(1))))
                || l.waits
                    .is_some_and(|(rank, _)| rank.priority >= spec.priority)
        })
    }

    /// For whom what comes free of a job's quota is kept: one that goes before it may need more than one lane gives back.
    pub fn kept_for(&self, job: &Job) -> Option<JobId> {
        let left = self.0.borrow();
        let (rank, id) = left.get(&job.spec().namespace)?.waits?;
        (rank > QuotaRank::of(job)).then_some(id)
    }
}

/// What a namespace's quota leaves beside its instances.
fn room_without_tasks(state: &State, namespace: &Name) -> Option<QuotaHeadroom> {
    let mut used = state.usage(namespace);
    used.instances = 0;
    for node in state.nodes() {
        let jobs = node.lanes().keys().filter_map(|id| state.job(*id));
        for job in jobs.filter(|job| job.spec().namespace == *namespace) {
            used.resources = used.resources.minus(&job.granted_on(node.record().no), 1);
        }
    }
    Some(state.namespace(namespace)?.quota.room(&used))
}
