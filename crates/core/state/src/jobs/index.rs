//! The indexes of resident jobs, and the code that keeps them current.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_types::{JobId, Name, NodeId, NodeNo, TaskState, TimeMs};

use super::queue::TaskShape;
use crate::cluster::node_failures;
use crate::state::{Index, remove_from};
use crate::{BLOCK, Block, Cell, Job, JobRecord, Node, QueueKey, Ranges, State, SweepRecord};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct JobIndex {
    /// By name, then by namespace.
    pub by_name: BTreeMap<Name, BTreeMap<Name, BTreeSet<JobId>>>,
    /// By namespace and group.
    pub by_group: BTreeMap<(Name, Name), BTreeSet<JobId>>,
    /// For each job, the jobs that wait for it.
    pub dependents: BTreeMap<JobId, BTreeSet<JobId>>,
    /// The number of active jobs.
    pub unfinished: u32,
    /// Schedulable jobs with ready tasks, or with tasks that wait on one node and could run on
    /// another. Highest priority first, then oldest.
    pub queue: BTreeSet<QueueKey>,
    /// The entries of `queue`, grouped by task shape.
    pub queue_by_shape: BTreeMap<TaskShape, BTreeSet<QueueKey>>,
    /// Retrying tasks by when they are due.
    pub retry_timers: BTreeSet<(TimeMs, JobId, u32)>,
    /// Jobs that may cool, by finish time.
    pub idle: BTreeSet<(TimeMs, JobId)>,
    /// Sweeps by budget deadline.
    pub budgets: BTreeSet<(TimeMs, JobId)>,
}

impl State {
    #[inline(never)]
    pub(super) fn put_job(&mut self, record: &JobRecord) {
        let Some(job) = self.jobs.get_mut(&record.id) else {
            return;
        };
        for done in job.record.waiting_for.difference(&record.waiting_for) {
            remove_from(&mut self.index.jobs.dependents, done, &record.id);
        }
        for dep in record.waiting_for.difference(&job.record.waiting_for) {
            let waiting = self.index.jobs.dependents.entry(*dep).or_default();
            waiting.insert(record.id);
        }
        let was_finished = job.record.state.is_final();
        self.index.jobs.unfinished += u32::from(was_finished && !record.state.is_final());
        self.index.jobs.unfinished -= u32::from(!was_finished && record.state.is_final());
        if was_finished != record.state.is_final() {
            self.index
                .update_usage(&job.spec.namespace, |u| match was_finished {
                    true => u.jobs += 1,
                    false => u.jobs -= 1,
                });
        }
        self.index.cluster.footprints.uncount(job);
        job.record = record.clone();
        self.index.cluster.footprints.count(job);
        self.requeue(record.id);
    }

    /// Removes a finished job. No queue, timer or node refers to it any more.
    #[inline(never)]
    pub(super) fn take_job(&mut self, id: JobId) {
        let Some(job) = self.jobs.remove(&id) else {
            return;
        };
        let (index, spec) = (&mut self.index, &job.spec);
        index.cluster.footprints.remove(&job);
        if let Some(named) = index.jobs.by_name.get_mut(&spec.name) {
            remove_from(named, &spec.namespace, &id);
            if named.is_empty() {
                index.jobs.by_name.remove(&spec.name);
            }
        }
        if let Some(group) = &spec.group {
            let group = (spec.namespace.clone(), group.clone());
            remove_from(&mut index.jobs.by_group, &group, &id);
        }
        for other in &job.record.waiting_for {
            remove_from(&mut index.jobs.dependents, other, &id);
        }
    }

    #[inline(never)]
    pub(super) fn put_spec(&mut self, id: JobId, spec: &Arc<prism_spec::JobSpec>) {
        // The job's queue position depends on its spec, so dequeue it first.
        self.set_queued(id, false);
        if let Some(job) = self.jobs.get_mut(&id) {
            self.index.cluster.footprints.remove_spec(job);
            job.replace_spec(Arc::clone(spec));
            self.index.cluster.footprints.add_spec(job);
        }
        self.requeue(id);
    }

    #[inline(never)]
    pub(super) fn put_sweep(&mut self, id: JobId, record: &SweepRecord) {
        if let Some(sweep) = self.jobs.get_mut(&id).and_then(|j| j.sweep.as_mut()) {
            sweep.record = record.clone();
        }
        self.requeue(id);
    }

    #[inline(never)]
    pub(super) fn put_block(&mut self, id: JobId, number: u32, block: &Block) {
        let Some(job) = self.jobs.get_mut(&id) else {
            return;
        };
        let old = job.block_cells(number);
        let new = block.to_vec();
        let start = number * BLOCK;
        for (index, (old, new)) in (start..).zip(old.iter().zip(&new)) {
            if old != new {
                if let (TaskState::Completed, Some(no)) = (new.state, old.placed_on()) {
                    node_failures::record_completion(
                        &mut self.nodes,
                        &self.index,
                        job,
                        (index, no),
                    );
                }
                job.stats.record_transition(index, *old, *new);
                job.stats
                    .record_timing(index, *old, *new, self.index.clock.now);
                reindex_task_state(job, &mut self.index.jobs.retry_timers, index, *old, *new);
                reindex_task_node(
                    job,
                    &mut self.nodes,
                    &self.index.cluster.node_by_no,
                    index,
                    *old,
                    *new,
                );
            }
        }
        job.blocks.insert(number, block.clone());
        self.requeue(id);
    }

    #[inline(never)]
    pub(super) fn put_slots(&mut self, id: JobId, no: NodeNo, slots: u32) {
        let Some(job) = self.jobs.get_mut(&id) else {
            return;
        };
        let old_grant = job.granted_on(no);
        let before = job.slots.remove(&no).unwrap_or(0);
        job.slots_total = job.slots_total - before + slots;
        if job.slots_total == 0 {
            let clock = &mut self.index.clock;
            clock.turns += 1;
            job.stats.ticket = clock.turns;
            clock
                .last_release_turn
                .insert(job.spec.namespace.clone(), clock.turns);
        }
        if slots > before || job.slots_total == 0 {
            job.stats.waits_since = self.index.clock.now;
        }
        if slots > 0 {
            job.slots.insert(no, slots);
        }
        if job.spec.aggregate_resources.is_some() {
            let others = job.aggregate_node.filter(|on| *on != no);
            job.aggregate_node = others.or((slots > 0 && job.beams_finished()).then_some(no));
        }
        let new_grant = job.granted_on(no);
        self.index.update_usage(&job.spec.namespace, |u| {
            u.instances = u.instances - before + slots;
            u.resources = u.resources.minus(&old_grant, 1).plus(&new_grant, 1);
        });
        let node = self.index.cluster.node_by_no.get(&no);
        if let Some(node) = node.and_then(|id| self.nodes.get_mut(id)) {
            node.reserved = node.reserved.minus(&old_grant, 1).plus(&new_grant, 1);
            if slots > 0 {
                node.slots.insert(id, slots);
            } else {
                node.slots.remove(&id);
            }
        }
        self.requeue(id);
    }
}

/// Updates the counts, ready queue, preemptions and retry timer for a task's state change.
fn reindex_task_state(
    job: &mut Job,
    due: &mut BTreeSet<(TimeMs, JobId, u32)>,
    index: u32,
    old: Cell,
    new: Cell,
) {
    let id = job.record.id;
    job.counts.transition(old.state, new.state);
    match (
        old.state == TaskState::Queued,
        new.state == TaskState::Queued,
    ) {
        (true, false) => job.ready.remove(index),
        (false, true) => job.ready.insert(index),
        _ => {}
    }
    if old.is_preempted()
        && let Some(no) = old.node()
    {
        remove_from(&mut job.preempted, &no, &index);
    }
    if new.is_preempted()
        && let Some(no) = new.node()
    {
        job.preempted.entry(no).or_default().insert(index);
    }
    if let Some(at) = old.due() {
        due.remove(&(at, id, index));
    }
    if let Some(at) = new.due() {
        due.insert((at, id, index));
    }
}

/// Updates the indexes that record which node holds a task.
fn reindex_task_node(
    job: &mut Job,
    nodes: &mut BTreeMap<NodeId, Node>,
    by_no: &BTreeMap<NodeNo, NodeId>,
    index: u32,
    old: Cell,
    new: Cell,
) {
    let (from, to) = (old.placed_on(), new.placed_on());
    if from == to {
        return;
    }
    let id = job.record.id;
    if let Some(no) = from
        && let Some(tasks) = job.tasks_by_node.get_mut(&no)
    {
        tasks.remove(index);
        let last = tasks.is_empty();
        if last {
            job.tasks_by_node.remove(&no);
        }
        if let Some(node) = by_no.get(&no).and_then(|n| nodes.get_mut(n)) {
            node.tasks -= 1;
            if last {
                node.jobs.remove(&id);
                node.ports.remove(id.0, &job.spec.attached.publish);
            }
        }
    }
    if let Some(no) = to {
        let tasks: &mut Ranges = job.tasks_by_node.entry(no).or_default();
        tasks.insert(index);
        if let Some(node) = by_no.get(&no).and_then(|n| nodes.get_mut(n)) {
            node.tasks += 1;
            if tasks.len() == 1 {
                node.jobs.insert(id);
                node.ports.insert(id.0, &job.spec.attached.publish);
            }
        }
    }
}

impl Index {
    pub(super) fn job_added(&mut self, record: &JobRecord, spec: &prism_spec::JobSpec) {
        let id = record.id;
        let namespace = &spec.namespace;
        let named = self.jobs.by_name.entry(spec.name.clone()).or_default();
        named.entry(namespace.clone()).or_default().insert(id);
        if let Some(group) = &spec.group {
            let group = (namespace.clone(), group.clone());
            self.jobs.by_group.entry(group).or_default().insert(id);
        }
        if !record.state.is_final() {
            self.jobs.unfinished += 1;
            self.update_usage(namespace, |u| u.jobs += 1);
        }
        for dep in &record.waiting_for {
            self.jobs.dependents.entry(*dep).or_default().insert(id);
        }
    }
}
