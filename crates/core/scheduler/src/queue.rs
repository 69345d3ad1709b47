//! Selects the jobs for a scheduling round. Jobs with identical requirements share a queue, so thousands that do not
//! fit cost one check and block no other job.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use prism_state::{Job, QueueKey, State};
use prism_types::JobId;

use crate::pool::{CandidatePool, PlacementNeeds};
use crate::quota::Quotas;
use crate::urgency::is_throttled;

/// Maximum number of jobs per queue that are planned although they do not fit now, so that the oldest can claim nodes.
const WAITING_MAX: u32 = 16;

/// Jobs with identical requirements, ordered by priority and then age.
struct ShapeQueue<'a> {
    jobs: &'a BTreeSet<QueueKey>,
    /// The index of the jobs' namespace in this round.
    namespace: usize,
    /// The amount subtracted from the namespace's priorities.
    offset: i32,
    next: Option<QueueKey>,
    /// Whether one of the jobs fits now, or `None` if not checked yet.
    has_capacity: Option<bool>,
    waiting: u32,
}

/// All job queues of a scheduling round.
pub(crate) struct ShapeQueues<'a> {
    state: &'a State,
    queues: Vec<ShapeQueue<'a>>,
    /// Jobs that have both running and queued tasks, by priority.
    running: BTreeMap<Reverse<i32>, BTreeSet<JobId>>,
}

impl<'a> ShapeQueues<'a> {
    /// Collects the queues whose jobs would fit on some node if that node were idle.
    pub fn new(state: &'a State, pool: &mut CandidatePool<'a>) -> Self {
        let resolve =
            |jobs: &'a BTreeSet<QueueKey>| jobs.iter().filter_map(|(_, id)| state.job(*id));
        let mut queued_namespaces = state
            .queue_by_shape()
            .filter_map(|jobs| Some(&resolve(jobs).next()?.spec().namespace));
        let is_single_namespace = queued_namespaces
            .next()
            .is_none_or(|first| queued_namespaces.all(|name| name == first));
        let allowances = prism_state::AllowanceCheck::new(state);
        // Throttled jobs that are skipped here are still planned through `running`.
        let is_planned = |job: &&Job| {
            (is_single_namespace || !is_throttled(job))
                && !lacks_second_node(pool, job)
                && !allowances.holds_job(job)
        };
        let first = |jobs| resolve(jobs).find(is_planned);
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
        let queues = firsts.into_iter().map(|(jobs, first)| {
            let new = namespaces.len();
            ShapeQueue {
                jobs,
                namespace: *namespaces.entry(&first.spec().namespace).or_insert(new),
                offset: pool.urgency.offset(first),
                next: jobs.iter().find(|(_, id)| *id == first.id()).copied(),
                has_capacity: None,
                waiting: 0,
            }
        });
        let mut running: BTreeMap<_, BTreeSet<JobId>> = BTreeMap::new();
        for id in pool.nodes.iter().flat_map(|slot| slot.node.slots().keys()) {
            let job = state.job(*id).filter(|job| state.is_queued(job));
            if let Some(job) = job {
                let priority = Reverse(pool.urgency.of(job));
                running.entry(priority).or_default().insert(*id);
            }
        }
        Self {
            queues: queues.collect(),
            state,
            running,
        }
    }

    /// The normalised priority of the next class.
    pub fn next_priority(&self) -> Option<i32> {
        let heads = self.queues.iter().filter_map(|queue| Some(queue.head()?.0));
        let first = heads.chain(self.running.keys().next().copied()).min()?;
        Some(first.0)
    }

    /// Returns the jobs of the next priority, oldest first. At most `job_budget` of them are newly
    /// starting, chosen round-robin across namespaces.
    pub fn next_class(
        &mut self,
        pool: &CandidatePool<'a>,
        quotas: &Quotas<'a>,
        job_budget: &mut usize,
    ) -> Option<Vec<&'a Job>> {
        let priority = Reverse(self.next_priority()?);
        let mut class = self.running.remove(&priority).unwrap_or_default();
        for queue in &mut self.queues {
            (queue.has_capacity, queue.waiting) = (None, 0);
        }
        let mut taken = vec![0_usize; self.queues.len()];
        while *job_budget > 0 {
            let heads = self.queues.iter().enumerate().filter_map(|(n, queue)| {
                let (_, id) = queue.head().filter(|(p, _)| *p == priority)?;
                Some((taken[queue.namespace], id, n))
            });
            let Some((_, id, n)) = heads.min() else {
                break;
            };
            let queue = &mut self.queues[n];
            queue.advance();
            let Some(job) = self.state.job(id).filter(|_| !class.contains(&id)) else {
                continue;
            };
            if lacks_second_node(pool, job) || quotas.blocks(self.state, job) {
                continue;
            }
            let has_capacity = *queue.has_capacity.get_or_insert_with(|| {
                pool.has_capacity(&PlacementNeeds::of_shape(self.state, job))
            });
            if has_capacity && !waits_for_second_node(pool, job) {
                *job_budget -= 1;
                taken[queue.namespace] += 1;
            } else if queue.waiting == WAITING_MAX {
                // The jobs behind a verified one may use the node that it cannot.
                if !has_capacity {
                    queue.skip_priority(priority);
                }
                continue;
            } else {
                queue.waiting += 1;
            }
            quotas.promise(job);
            class.insert(id);
        }
        for queue in &mut self.queues {
            if queue.head().is_some_and(|(p, _)| p == priority) {
                queue.skip_priority(priority);
            }
        }
        Some(class.iter().filter_map(|id| self.state.job(*id)).collect())
    }
}

/// Whether a verified job has only second runs left, and no node could run them. It must not hold up other jobs.
fn lacks_second_node(pool: &CandidatePool<'_>, job: &Job) -> bool {
    second_run_needs(pool, job).is_some_and(|need| !pool.could_run(&need))
}

/// Whether a verified job has only second runs left, and no node has capacity for them.
fn waits_for_second_node(pool: &CandidatePool<'_>, job: &Job) -> bool {
    second_run_needs(pool, job).is_some_and(|need| !pool.has_capacity(&need))
}

fn second_run_needs<'a>(pool: &CandidatePool<'_>, job: &'a Job) -> Option<PlacementNeeds<'a>> {
    job.has_first_runs()
        .then(|| PlacementNeeds::of_second_runs(pool.state, job))
        .filter(|need| need.excluded.is_some())
}

impl ShapeQueue<'_> {
    /// Returns the next job with its normalised priority.
    fn head(&self) -> Option<QueueKey> {
        let (Reverse(priority), id) = self.next?;
        Some((Reverse(priority.saturating_sub(self.offset)), id))
    }

    fn advance(&mut self) {
        let rest = |from| self.jobs.range((Bound::Excluded(from), Bound::Unbounded));
        self.next = self.next.and_then(|from| rest(from).next().copied());
    }

    /// Skips the remaining jobs of this priority.
    fn skip_priority(&mut self, Reverse(priority): Reverse<i32>) {
        let below = priority
            .saturating_add(self.offset)
            .checked_sub(1)
            .map(|p| (Reverse(p), JobId::new(0, 0)));
        self.next = below.and_then(|from| self.jobs.range(from..).next().copied());
    }
}
