//! A job in memory: its record, spec, task blocks and indexes. Indexes are derived and never
//! stored. Only `apply` changes a job.
//!
//! A cell is the state of one task, and a block stores a range of cells. In a sweep, a beam is one
//! trial, a point is its parameter values, and the aggregate is the final task that combines the
//! results.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_spec::{BeamRow, ChosenPoint, JobSpec};
use prism_types::{JobId, NodeNo, Reason, Resources, TaskState, TimeMs};

use crate::{BLOCK, Block, Cell, Counts, EarlyFinish, JobRecord, JobStats, Ranges, Sweep};

/// A job or sweep.
#[derive(Clone, Debug, PartialEq)]
pub struct Job {
    pub(crate) record: JobRecord,
    pub(crate) spec: Arc<JobSpec>,
    /// The spec's [`JobSpec::reserves`] and [`JobSpec::aggregate_reserves`].
    pub(crate) reserves: Resources,
    aggregate_reserves: Option<Resources>,
    pub(crate) blocks: BTreeMap<u32, Block>,
    /// Unsuccessful attempts, by task.
    pub(crate) attempts: BTreeMap<u32, Vec<crate::AttemptRecord>>,
    /// The first runs of unfinished tasks with `verify: 2`.
    pub(crate) first_runs: BTreeMap<u32, crate::FirstRun>,
    pub(crate) counts: Counts,
    /// Queued tasks. Includes a sweep's aggregate task even while it waits for the beams.
    pub(crate) ready: Ranges,
    /// Placed tasks by node.
    pub(crate) tasks_by_node: BTreeMap<NodeNo, Ranges>,
    /// Preempted tasks that are still stopping, by node.
    pub(crate) preempted: BTreeMap<NodeNo, BTreeSet<u32>>,
    pub(crate) slots: BTreeMap<NodeNo, u32>,
    pub(crate) slots_total: u32,
    pub(crate) sweep: Option<Box<Sweep>>,
    pub(crate) stats: JobStats,
    /// The node with a reservation for the aggregate task, if its resources differ from a beam's.
    pub(crate) aggregate_node: Option<NodeNo>,
    /// The job's entry in the index of budget deadlines.
    pub(crate) budget_timer: Option<TimeMs>,
}

/// Returns a task's block number and its offset in that block.
pub(crate) fn locate(index: u32) -> (u32, usize) {
    (index / BLOCK, (index % BLOCK) as usize)
}

impl Job {
    pub(crate) fn new(record: JobRecord, spec: Arc<JobSpec>) -> Self {
        let mut counts = Counts::default();
        counts.0[TaskState::Queued as usize] = record.tasks;
        let sweep = spec.sweep().map(|w| Box::new(Sweep::new(w)));
        Self {
            ready: Ranges::from_range(0..record.tasks),
            reserves: spec.reserves(),
            aggregate_reserves: spec.aggregate_reserves(),
            record,
            spec,
            blocks: BTreeMap::new(),
            attempts: BTreeMap::new(),
            first_runs: BTreeMap::new(),
            counts,
            tasks_by_node: BTreeMap::new(),
            preempted: BTreeMap::new(),
            slots: BTreeMap::new(),
            slots_total: 0,
            sweep,
            stats: JobStats::default(),
            aggregate_node: None,
            budget_timer: None,
        }
    }

    /// Replaces the spec. The new spec keeps the existing tasks and may append more.
    pub(crate) fn replace_spec(&mut self, spec: Arc<JobSpec>) {
        let added = self.record.tasks..spec.task_count();
        self.record.tasks = added.end;
        self.reserves = spec.reserves();
        self.aggregate_reserves = spec.aggregate_reserves();
        self.spec = spec;
        let (last, _) = locate(added.start);
        let len = self.block_len(last);
        if let Some(block) = self.blocks.get_mut(&last) {
            let mut cells = block.to_vec();
            cells.resize(len, Cell::UNTOUCHED);
            *block = Block::new(&cells, block.results);
        }
        for index in added {
            self.counts.0[TaskState::Queued as usize] += 1;
            self.ready.insert(index);
        }
    }

    /// When the time budget expires, or `None` if its expiry would have no effect.
    pub(crate) fn deadline(&self) -> Option<TimeMs> {
        let at = self.record.started?.after(self.spec.budget?);
        let is_ending = self.record.state.is_final()
            || self.record.cancel.is_some()
            || self.record.remote.is_some()
            || self.early_finish() == EarlyFinish::Now
            || self.beams_finished();
        (!is_ending).then_some(at)
    }

    /// Whether the sweep finishes early, on request or because its budget expired.
    pub fn early_finish(&self) -> EarlyFinish {
        self.sweep()
            .map_or(EarlyFinish::No, |sweep| sweep.record.finish)
    }

    /// The point that an adaptive search chose for a beam.
    pub fn chosen(&self, index: u32) -> Option<&ChosenPoint> {
        self.sweep()?.beam(index)?.chosen.as_ref()
    }

    /// Beams that are excluded from being the best, because a longer run of their point produced no value.
    pub fn disqualified_beams(&self) -> BTreeSet<u32> {
        let Some((work, sweep)) = self
            .spec
            .sweep()
            .filter(|w| w.has_stages())
            .zip(self.sweep())
        else {
            return BTreeSet::new();
        };
        let beams = sweep.beams().iter();
        let chosen = beams.filter_map(|(index, beam)| Some((*index, beam.chosen.as_ref()?)));
        work.disqualified(&chosen.collect(), |index| {
            self.cell(index).is_some_and(Cell::has_run)
        })
    }

    /// The objective's metric, if the job is a sweep that completed without a best beam.
    pub fn unmet_objective(&self) -> Option<&str> {
        let objective = self.spec.sweep()?.objective.as_ref()?;
        let has_best = self.sweep().is_some_and(|sweep| sweep.best().is_some());
        let is_completed = self.record.state == prism_types::JobState::Completed;
        (is_completed && !has_best).then_some(objective.metric.as_str())
    }

    /// The best beam so far, with its point.
    pub fn best(&self) -> Option<BeamRow> {
        let best = self.sweep()?.best()?;
        let row = self
            .spec
            .sweep()?
            .row(best.index, self.chosen(best.index))?;
        Some(BeamRow {
            result: Some(Arc::clone(&best.result)),
            ..row
        })
    }

    /// The job's ID.
    pub fn id(&self) -> JobId {
        self.record.id
    }

    /// The mutable part of the job.
    pub fn record(&self) -> &JobRecord {
        &self.record
    }

    /// The submitted spec.
    pub fn spec(&self) -> &Arc<JobSpec> {
        &self.spec
    }

    /// Resources reserved for each task that can start now. Once all beams have finished, these are the aggregate's.
    pub fn task_resources(&self) -> &Resources {
        let aggregate = self.aggregate_reserves.as_ref();
        aggregate
            .filter(|_| self.beams_finished())
            .unwrap_or(&self.reserves)
    }

    /// Total resources granted to the job on a node.
    pub fn granted_on(&self, node: NodeNo) -> Resources {
        let aggregate = self.aggregate_reserves.as_ref();
        let per_task = aggregate.filter(|_| self.aggregate_node == Some(node));
        let per_task = per_task.unwrap_or(&self.reserves);
        Resources::default().plus(per_task, self.slots_on(node))
    }

    /// Task counts by state. For a job on another cluster, these are the last reported counts.
    pub fn counts(&self) -> Counts {
        let reported = self.record.remote.as_ref().and_then(|run| run.counts);
        reported.unwrap_or(self.counts)
    }

    /// Statistics that the leader has observed for this job.
    pub fn stats(&self) -> &JobStats {
        &self.stats
    }

    /// The sweep state, if the job is a sweep.
    pub fn sweep(&self) -> Option<&Sweep> {
        self.sweep.as_deref()
    }

    /// The cell of a task.
    pub fn cell(&self, index: u32) -> Option<Cell> {
        if index >= self.record.tasks {
            return None;
        }
        let (number, offset) = locate(index);
        match self.blocks.get(&number) {
            Some(block) => block.get(offset),
            None => Some(Cell::UNTOUCHED),
        }
    }

    /// The cells from task index `from` onwards, with their indexes.
    pub fn cells(&self, from: u32) -> impl Iterator<Item = (u32, Cell)> + '_ {
        let first = from / BLOCK;
        let blocks = self.record.tasks.div_ceil(BLOCK);
        (first..blocks).flat_map(move |number| {
            let start = number * BLOCK;
            (start..)
                .zip(self.block_cells(number))
                .skip_while(move |(index, _)| *index < from)
        })
    }

    /// The numbers of the blocks in which at least one task has left its initial queued state.
    pub fn touched_blocks(&self) -> impl Iterator<Item = u32> + '_ {
        self.blocks.keys().copied()
    }

    /// The nodes that run or last ran the job's tasks, and so have their logs.
    pub(crate) fn ran_on(&self) -> BTreeSet<NodeNo> {
        let cells = self.blocks.values().flat_map(Block::to_vec);
        cells.filter_map(|cell| cell.node()).collect()
    }

    /// Whether the job has an uploaded directory or saves output files.
    pub(crate) fn has_project_files(&self) -> bool {
        !self.spec.project.trees.is_empty() || self.spec.has_outputs()
    }

    /// The cells of a block, untouched ones included.
    pub(crate) fn block_cells(&self, number: u32) -> Vec<Cell> {
        self.blocks.get(&number).map_or_else(
            || vec![Cell::UNTOUCHED; self.block_len(number)],
            Block::to_vec,
        )
    }

    /// How many tasks block `number` has.
    pub(crate) fn block_len(&self, number: u32) -> usize {
        let start = number.saturating_mul(BLOCK);
        self.record.tasks.saturating_sub(start).min(BLOCK) as usize
    }

    /// Whether all beams of a sweep have finished, so that the aggregate task may run.
    pub fn beams_finished(&self) -> bool {
        beams_finished(&self.spec, &self.counts)
    }

    /// Indexes of the tasks that are ready to schedule, in ascending order. [`Job::is_schedulable`] checks
    /// the job as a whole.
    pub fn ready(&self) -> impl Iterator<Item = std::ops::Range<u32>> + '_ {
        let unblocked = unblocked_tasks(&self.spec, &self.counts);
        self.ready
            .ranges()
            .flat_map(move |r| {
                unblocked
                    .clone()
                    .map(|o| r.start.max(o.start)..r.end.min(o.end))
            })
            .filter(|r| !r.is_empty())
    }

    /// The number of tasks that are ready to schedule.
    pub fn ready_len(&self) -> u32 {
        if self.spec.sweep().is_some_and(|sweep| sweep.is_adaptive()) {
            return self.ready().map(|r| r.end - r.start).sum();
        }
        let held_back = match aggregate_task_index(&self.spec) {
            Some(a) if !self.beams_finished() => u32::from(self.ready.contains(a)),
            _ => 0,
        };
        self.ready.len() - held_back
    }

    /// Whether the job belongs in the scheduler's queue: it has ready tasks, or tasks that wait on
    /// nodes while its concurrency allows more slots.
    pub(crate) fn needs_capacity(&self) -> bool {
        let needs_slots = self.counts.placed() > self.slots_total && self.slots_left() > 0;
        self.is_schedulable()
            && !self.exceeds_concurrency()
            && (needs_slots || self.ready_len() > 0)
    }

    /// Whether the job's tasks may be scheduled: it is active, not paused or being cancelled, has
    /// no pending dependencies and is not on another cluster.
    pub fn is_schedulable(&self) -> bool {
        self.record.is_runnable() && self.record.remote.is_none()
    }

    /// Concurrency slots by node. Each slot runs one task at a time.
    pub fn slots(&self) -> &BTreeMap<NodeNo, u32> {
        &self.slots
    }

    /// The number of concurrency slots on one node.
    pub fn slots_on(&self, node: NodeNo) -> u32 {
        self.slots.get(&node).copied().unwrap_or(0)
    }

    /// The number of concurrency slots on all nodes.
    pub fn slots_total(&self) -> u32 {
        self.slots_total
    }

    /// How many more slots the job's `concurrency` allows.
    pub fn slots_left(&self) -> u32 {
        self.spec
            .concurrency
            .unwrap_or(u32::MAX)
            .saturating_sub(self.slots_total)
    }

    /// Whether tasks that were assigned before `concurrency` was lowered still exceed it. No other
    /// task starts until enough of them have finished.
    pub fn exceeds_concurrency(&self) -> bool {
        self.spec
            .concurrency
            .is_some_and(|max| self.slots_total > max)
    }

    /// The nodes to which tasks of the job are assigned.
    pub fn nodes(&self) -> impl Iterator<Item = NodeNo> + '_ {
        self.tasks_by_node.keys().copied()
    }

    /// The number of the job's tasks that are assigned to `node`.
    pub fn placed_on(&self, node: NodeNo) -> u32 {
        self.tasks_by_node.get(&node).map_or(0, Ranges::len)
    }

    /// Indexes of the tasks that are assigned to `node`.
    pub fn tasks_on(&self, node: NodeNo) -> impl Iterator<Item = u32> + '_ {
        self.tasks_by_node
            .get(&node)
            .into_iter()
            .flat_map(Ranges::iter)
    }

    /// Why an assigned task must be stopped, or `None` if it may continue.
    pub fn stop_reason(&self, index: u32) -> Option<Reason> {
        let stopped = self.sweep.as_ref().is_some_and(|s| s.is_stopped(index));
        self.record
            .cancel
            .or(stopped.then_some(Reason::EarlyStopped))
            .or_else(|| self.cell(index)?.stop_reason())
    }
}

/// Index of the aggregate task.
pub(crate) fn aggregate_task_index(spec: &JobSpec) -> Option<u32> {
    spec.sweep().and_then(|s| s.aggregate_index())
}

/// Whether the sweep has an aggregate task and all other tasks have finished. The aggregate always finishes last.
pub(crate) fn beams_finished(spec: &JobSpec, counts: &Counts) -> bool {
    let has_aggregate = spec.sweep().is_some_and(|s| s.aggregate.is_some());
    has_aggregate && counts.finished() + 1 >= counts.total()
}

/// Index ranges of the tasks that no other task of the job blocks. A search stage waits for the
/// previous stage, and the aggregate waits for all beams.
pub(crate) fn unblocked_tasks(spec: &JobSpec, counts: &Counts) -> [std::ops::Range<u32>; 2] {
    let Some(sweep) = spec.sweep().filter(|_| !beams_finished(spec, counts)) else {
        return [0..u32::MAX, 0..0];
    };
    let unblocked = sweep
        .plan()
        .and_then(|plan| plan.runnable_beams(counts.finished()));
    let end = unblocked.map_or(u32::MAX, |beams| sweep.task_of(beams));
    let aggregate = sweep.aggregate_index().unwrap_or(end);
    [0..end.min(aggregate), aggregate.saturating_add(1)..end]
}
