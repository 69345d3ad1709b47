//! One job's remaining demand and allocations during a scheduling round.

use std::collections::BTreeMap;

use prism_state::{Job, Placement, State};
use prism_types::Resources;

use crate::pool::{CandidatePool, PlacementNeeds};
use crate::quota::Quotas;

pub(crate) struct JobAllocation<'a> {
    pub job: &'a Job,
    need: PlacementNeeds<'a>,
    quotas: &'a Quotas<'a>,
    ready: Box<dyn Iterator<Item = u32> + 'a>,
    /// Tasks that were skipped on a node because they failed or had their first run there.
    skipped: Vec<u32>,
    /// Whether tasks may return to a node on which they failed.
    allow_failed_nodes: bool,
    /// Number of ready tasks that are not yet assigned.
    pub unassigned: u32,
    /// Number of tasks queued on nodes without a concurrency slot.
    stranded: u32,
    /// Concurrency slots reserved for stranded tasks until their recall completes.
    pub reserved: u32,
    /// The job's concurrency slots, including those of this round.
    pub task_slots: u32,
    /// The total concurrency slots and the newly assigned tasks, by node index in the pool.
    assigned: BTreeMap<usize, (u32, Vec<u32>)>,
}

impl<'a> JobAllocation<'a> {
    pub fn new(state: &'a State, job: &'a Job, quotas: &'a Quotas<'a>, stranded: u32) -> Self {
        Self {
            job,
            need: PlacementNeeds::of(state, job),
            quotas,
            ready: startable(job),
            skipped: Vec::new(),
            allow_failed_nodes: false,
            unassigned: job.startable_len(),
            stranded,
            reserved: 0,
            task_slots: job.slots_total(),
            assigned: BTreeMap::new(),
        }
    }

    pub fn need(&self) -> PlacementNeeds<'a> {
        self.need
    }

    pub fn resources(&self) -> &'a Resources {
        self.job.task_resources()
    }

    /// Number of additional concurrency slots that the job could use within its quota.
    pub fn slots_wanted(&self) -> u32 {
        if self.quotas.reserved_for(self.job).is_some()
            || self.quotas.is_reserved_for_instance(self.job)
        {
            return 0;
        }
        self.quotas
            .task_slots(self.job, self.slots_wanted_without_quota())
    }

    pub fn slots_wanted_without_quota(&self) -> u32 {
        let concurrency = self.job.spec().concurrency.unwrap_or(u32::MAX);
        concurrency
            .saturating_sub(self.task_slots)
            .min(self.unassigned.saturating_add(self.stranded))
    }

    fn task_slots_on(&self, pool: &CandidatePool<'_>, node_index: usize) -> u32 {
        match self.assigned.get(&node_index) {
            Some((task_slots, _)) => *task_slots,
            None => self.job.slots_on(pool.nodes[node_index].node.record().no),
        }
    }

    /// Number of the job's tasks on a node, including those of this round.
    fn placed_on(&self, pool: &CandidatePool<'_>, node_index: usize) -> u32 {
        let assigned = self
            .assigned
            .get(&node_index)
            .map_or(0, |(_, tasks)| tasks.len());
        let before = self.job.placed_on(pool.nodes[node_index].node.record().no);
        before.saturating_add(u32::try_from(assigned).unwrap_or(u32::MAX))
    }

    /// Grants up to `offered` more concurrency slots on a node and assigns a task to each empty
    /// one. If the queue runs out, reserves the capacity for stranded tasks. Returns the number of
    /// tasks assigned.
    pub fn grant_slots(
        &mut self,
        pool: &mut CandidatePool<'a>,
        node_index: usize,
        offered: u32,
    ) -> u32 {
        let current = self.task_slots_on(pool, node_index);
        let placed = self.placed_on(pool, node_index);
        let wanted = (current + offered).saturating_sub(placed);
        let tasks = self.assign_tasks(pool, node_index, wanted);
        // The state machine rejects a concurrency slot without a task.
        let task_slots = offered.min((placed + tasks).saturating_sub(current));
        self.stranded = self
            .stranded
            .saturating_sub(task_slots.saturating_sub(tasks));
        let reserved = match self.unassigned {
            0 => (offered - task_slots).min(self.stranded),
            _ => 0,
        };
        self.stranded -= reserved;
        self.reserved += reserved;
        let resources = *self.resources();
        let target = &mut pool.nodes[node_index];
        target.allocate(&self.need, task_slots + reserved);
        target.task_slots += task_slots;
        self.task_slots += task_slots + reserved;
        self.quotas
            .take(self.job, &resources, task_slots + reserved);
        let entry = self
            .assigned
            .entry(node_index)
            .or_insert((current, Vec::new()));
        entry.0 = current + task_slots;
        tasks
    }

    /// Whether any tasks were skipped on all the nodes that had capacity.
    pub fn has_skipped(&self) -> bool {
        !self.skipped.is_empty()
    }

    /// Requeues the skipped tasks and allows them on the nodes where they failed.
    pub fn requeue_skipped(&mut self) {
        let skipped = std::mem::take(&mut self.skipped);
        let rest = std::mem::replace(&mut self.ready, Box::new(std::iter::empty()));
        self.allow_failed_nodes = true;
        self.ready = Box::new(skipped.into_iter().chain(rest));
    }

    /// Assigns up to `limit` tasks to a node, and returns the number assigned.
    pub fn assign_tasks(
        &mut self,
        pool: &mut CandidatePool<'_>,
        node_index: usize,
        limit: u32,
    ) -> u32 {
        if limit == 0 {
            return 0;
        }
        let task_slots = self.task_slots_on(pool, node_index);
        let (_, tasks) = self
            .assigned
            .entry(node_index)
            .or_insert((task_slots, Vec::new()));
        let before = tasks.len();
        let (job, node, allow_failed_nodes) = (
            self.job,
            pool.nodes[node_index].node.record(),
            self.allow_failed_nodes,
        );
        let avoids = |index: &u32| {
            !allow_failed_nodes && job.stats().failed_on(*index, node.no)
                || job.first_ran_on(*index, node)
        };
        let elsewhere = self.skipped.extract_if(.., |index| !avoids(index));
        tasks.extend(elsewhere.take(limit as usize));
        while tasks.len() - before < limit as usize {
            match self.ready.next() {
                Some(index) if avoids(&index) => self.skipped.push(index),
                Some(index) => tasks.push(index),
                None => break,
            }
        }
        let assigned = u32::try_from(tasks.len() - before).unwrap_or(u32::MAX);
        self.unassigned = self.unassigned.saturating_sub(assigned);
        pool.nodes[node_index].tasks += assigned;
        assigned
    }

    /// The index and slot count of each node on which the job has concurrency slots.
    pub fn node_indices(&self, pool: &CandidatePool<'_>) -> Vec<(usize, u32)> {
        let before = self.job.slots().keys();
        let before = before.filter_map(|no| pool.index_of(*no));
        let mut node_indices: Vec<usize> = before.chain(self.assigned.keys().copied()).collect();
        node_indices.sort_unstable();
        node_indices.dedup();
        let with_counts = node_indices
            .into_iter()
            .map(|s| (s, self.task_slots_on(pool, s)));
        with_counts
            .filter(|(_, task_slots)| *task_slots > 0)
            .collect()
    }

    /// Number of the job's tasks on a node in excess of its concurrency slots there.
    pub fn waiting_on(&self, pool: &CandidatePool<'_>, node_index: usize) -> u32 {
        self.placed_on(pool, node_index)
            .saturating_sub(self.task_slots_on(pool, node_index))
    }

    pub fn into_placements(self, pool: &CandidatePool<'_>) -> impl Iterator<Item = Placement> {
        let job = self.job;
        let assigned = self
            .assigned
            .into_iter()
            .map(move |(node_index, (task_slots, tasks))| {
                let node = pool.nodes[node_index].node.record();
                let gained_slots = task_slots > job.slots_on(node.no);
                let placement = Placement {
                    job: job.id(),
                    node: node.id,
                    slots: task_slots,
                    tasks,
                };
                (placement, gained_slots)
            });
        assigned
            .filter(|(p, gained_slots)| *gained_slots || !p.tasks.is_empty())
            .map(|(p, _)| p)
    }
}

/// The tasks to schedule, in order. For a verified job, second runs come before new first runs.
fn startable(job: &Job) -> Box<dyn Iterator<Item = u32> + '_> {
    let ready = job.ready().flatten();
    if !job.spec().attached.verify {
        return Box::new(ready);
    }
    let first = ready.filter(|index| job.first_run(*index).is_none());
    let second = job.second_runs().map(|(index, _)| index);
    Box::new(second.chain(first.take(job.first_runs_startable() as usize)))
}
