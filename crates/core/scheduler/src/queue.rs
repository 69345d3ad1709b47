//! Selects the jobs for a scheduling round. Jobs with identical requirements share a queue, so thousands that do not
//! fit cost one check and block no other job.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use prism_state::{Job, QueueKey, State};
use prism_types::JobId;

use crate::pool::{PlacementNeeds, Pool};
use crate::quota::Quotas;
use crate::urgency::is_throttled;

/// Most jobs of one line that are planned though there is no room for them now: the oldest may have a claim to some.
const WAITING_MAX: u32 = 16;

/// Jobs that ask for the same, by priority and age.
struct ShapeQueue<'a> {
    jobs: &'a BTreeSet<QueueKey>,
    /// The number of their namespace in this round.
    namespace: usize,
    /// By how much its priorities are lowered.
    offset: i32,
    next: Option<QueueKey>,
    /// Whether there is room for one of them now, as far as was looked.
    has_room: Option<bool>,
    waiting: u32,
}

/// All of them.
pub(crate) struct ShapeQueues<'a> {
    state: &'a State,
    lines: Vec<ShapeQueue<'a>>,
    /// Jobs that run something, which are to go on with more.
    running: BTreeMap<Reverse<i32>, BTreeSet<JobId>>,
}

impl<'a> ShapeQueues<'a> {
    /// Those whose jobs some node of the round could run, were it empty.
    pub fn new(state: &'a State, pool: &mut Pool<'a>) -> Self {
        let of = |jobs: &'a BTreeSet<QueueKey>| jobs.iter().filter_map(|(_, id)| state.job(*id));
        let mut teams = state
            .queue_by_shape()
            .filter_map(|jobs| Some(&of(jobs).next()?.spec().namespace));
        let is_alone = teams
            .next()
            .is_none_or(|first| teams.all(|team| team == first));
        // Those that are passed over here are among the running.
        let is_planned =
            |job: &&Job| (is_alone || !is_throttled(job)) && !lacks_second_node(pool, job);
        let first = |jobs| of(jobs).find(is_planned);
        let firsts = state
            .queue_by_shape()
            .filter_map(|jobs| Some((jobs, first(jobs)?)));
        let firsts: Vec<_> = firsts
            .filter(|(_, first)| pool.could_run(&PlacementNeeds::of_shape(state, first)))
            .collect();
        for (_, first) in &firsts {
            let namespace = state.namespace(&first.spec().namespace);
            if namespace.is_none_or(|n| {
                n.quota
                    .infeasible_reason(first.task_resources(), 1)
                    .is_none()
            }) {
                pool.urgency.add(first);
            }
        }
        let mut namespaces = BTreeMap::new();
        let lines = firsts.into_iter().map(|(jobs, first)| {
            let new = namespaces.len();
            ShapeQueue {
                jobs,
                namespace: *namespaces.entry(&first.spec().namespace).or_insert(new),
                offset: pool.urgency.offset(first),
                next: jobs.iter().find(|(_, id)| *id == first.id()).copied(),
                has_room: None,
                waiting: 0,
            }
        });
        let mut running: BTreeMap<_, BTreeSet<JobId>> = BTreeMap::new();
        for id in pool.slots.iter().flat_map(|slot| slot.node.lanes().keys()) {
            let job = state.job(*id).filter(|job| state.is_queued(job));
            if let Some(job) = job {
                let priority = Reverse(pool.urgency.of(job));
                running.entry(priority).or_default().insert(*id);
            }
        }
        Self {
            lines: lines.collect(),
            state,
            running,
        }
    }

    /// The normalised priority of the next class.
    pub fn next_priority(&self) -> Option<i32> {
        let heads = self.lines.iter().filter_map(|line| Some(line.head()?.0));
        let first = heads.chain(self.running.keys().next().copied()).min()?;
        Some(first.0)
    }

    /// The jobs of the next priority, oldest first; at most `places` that begin something, of which the namespaces take one in turn.
    pub fn next_class(
        &mut self,
        pool: &Pool<'a>,
        quotas: &Quotas<'a>,
        places: &mut usize,
    ) -> Option<Vec<&'a Job>> {
        let priority = Reverse(self.next_priority()?);
        let mut class = self.running.remove(&priority).unwrap_or_default();
        for line in &mut self.lines {
            (line.has_room, line.waiting) = (None, 0);
        }
        let mut taken = vec![0_usize; self.lines.len()];
        while *places > 0 {
            let heads = self.lines.iter().enumerate().filter_map(|(n, line)| {
                let (_, id) = line.head().filter(|(p, _)| *p == priority)?;
                Some((taken[line.namespace], id, n))
            });
            let Some((_, id, n)) = heads.min() else {
                break;
            };
            let line = &mut self.lines[n];
            line.advance();
            let Some(job) = self.state.job(id).filter(|_| !class.contains(&id)) else {
                continue;
            };
            if lacks_second_node(pool, job) || quotas.blocks(self.state, job) {
                continue;
            }
            let has_room = *line.has_room.get_or_insert_with(|| {
                pool.has_capacity(&PlacementNeeds::of_shape(self.state, job))
            });
            if has_room && !waits_for_second_node(pool, job) {
                *places -= 1;
                taken[line.namespace] += 1;
            } else if line.waiting == WAITING_MAX {
                // The jobs behind a verified one may use the node that it cannot.
                if !has_room {
                    line.leave(priority);
                }
                continue;
            } else {
                line.waiting += 1;
            }
            quotas.promise(job);
            class.insert(id);
        }
        for line in &mut self.lines {
            if line.head().is_some_and(|(p, _)| p == priority) {
                line.leave(priority);
            }
        }
        Some(class.iter().filter_map(|id| self.state.job(*id)).collect())
    }
}

/// Whether a verified job has only second runs left, and no node could run them. It must not hold up other jobs.
fn lacks_second_node(pool: &Pool<'_>, job: &Job) -> bool {
    second_run_needs(pool, job).is_some_and(|need| !pool.could_run(&need))
}

/// Whether a verified job has only second runs left, and no node has capacity for them.
fn waits_for_second_node(pool: &Pool<'_>, job: &Job) -> bool {
    second_run_needs(pool, job).is_some_and(|need| !pool.has_capacity(&need))
}

fn second_run_needs<'a>(pool: &Pool<'_>, job: &'a Job) -> Option<PlacementNeeds<'a>> {
    job.has_first_runs()
        .then(|| PlacementNeeds::of_second_runs(pool.state, job))
        .filter(|need| need.excluded.is_some())
}

impl ShapeQueue<'_> {
    /// Its next job, with the priority that it has among all namespaces.
    fn head(&self) -> Option<QueueKey> {
        let (Reverse(priority), id) = self.next?;
        Some((Reverse(priority.saturating_sub(self.offset)), id))
    }

    fn advance(&mut self) {
        let rest = |from| self.jobs.range((Bound::Excluded(from), Bound::Unbounded));
        self.next = self.next.and_then(|from| rest(from).next().copied());
    }

    /// Goes on with the next priority.
    fn leave(&mut self, Reverse(priority): Reverse<i32>) {
        let below = priority
            .saturating_add(self.offset)
            .checked_sub(1)
            .map(|p| (Reverse(p), JobId::new(0, 0)));
        self.next = below.and_then(|from| self.jobs.range(from..).next().copied());
    }
}
