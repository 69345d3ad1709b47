//! A job in memory: its record, spec, task blocks and indexes. Indexes are derived and never stored. Only `apply`
//! changes a job.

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
    reserves: Resources,
    aggregate_reserves: Option<Resources>,
    pub(crate) blocks: BTreeMap<u32, Block>,
    /// Unsuccessful attempts, by task.
    pub(crate) attempts: BTreeMap<u32, Vec<crate::AttemptRecord>>,
    /// The first runs of unfinished tasks with `verify: 2`.
    pub(crate) first_runs: BTreeMap<u32, crate::FirstRun>,
    pub(crate) counts: Counts,
    /// Queued tasks (a sweep's aggregate among them even while it has to wait).
    pub(crate) ready: Ranges,
    /// Placed tasks by node.
    pub(crate) on: BTreeMap<NodeNo, Ranges>,
    /// Preempted tasks that are still stopping, by node.
    pub(crate) preempted: BTreeMap<NodeNo, BTreeSet<u32>>,
    pub(crate) lanes: BTreeMap<NodeNo, u32>,
    pub(crate) lanes_total: u32,
    pub(crate) sweep: Option<Box<Sweep>>,
    pub(crate) seen: JobStats,
    /// The node that was given room for the aggregate, where that needs another amount than a beam.
    pub(crate) aggregate_on: Option<NodeNo>,
    /// Its entry among the budgets of the index.
    pub(crate) timer: Option<TimeMs>,
}

/// Where a task is: number of its block, and offset in it.
pub(crate) fn locate(index: u32) -> (u32, usize) {
    (index / BLOCK, (index % BLOCK) as usize)
}

impl Job {
    pub(crate) fn new(record: JobRecord, spec: Arc<JobSpec>) -> Self {
        let mut counts = Counts::default();
        counts.0[TaskState::Queued as usize] = record.tasks;
        let sweep = spec.sweep().map(|w| Box::new(Sweep::new(w)));
        Self {
            ready: Ranges::of(0..record.tasks),
            reserves: spec.reserves(),
            aggregate_reserves: spec.aggregate_reserves(),
            record,
            spec,
            blocks: BTreeMap::new(),
            attempts: BTreeMap::new(),
            first_runs: BTreeMap::new(),
            counts,
            on: BTreeMap::new(),
            preempted: BTreeMap::new(),
            lanes: BTreeMap::new(),
            lanes_total: 0,
            sweep,
            seen: JobStats::default(),
            aggregate_on: None,
            timer: None,
        }
    }

    /// Takes a spec with the same tasks, and perhaps more after them.
    pub(crate) fn revise(&mut self, spec: Arc<JobSpec>) {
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

    /// When its budget is used up, as long as that would end anything.
    pub(crate) fn deadline(&self) -> Option<TimeMs> {
        let at = self.record.started?.after(self.spec.budget?);
        let ends = self.record.state.is_final()
            || self.record.cancel.is_some()
            || self.record.remote.is_some()
            || self.finish() == EarlyFinish::Now
            || self.beams_over();
        (!ends).then_some(at)
    }

    /// Whether it is a sweep that was told to finish, or has used up its budget.
    pub(crate) fn finish(&self) -> EarlyFinish {
        self.sweep()
            .map_or(EarlyFinish::No, |sweep| sweep.record.finish)
    }

    /// What a search that learns has chosen for a beam.
    pub fn chosen(&self, index: u32) -> Option<&ChosenPoint> {
        self.sweep()?.beam(index)?.chosen.as_ref()
    }

    /// The beams that cannot be best, as their point has no value in a longer run.
    pub fn withdrawn(&self) -> BTreeSet<u32> {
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
        work.withdrawn(&chosen.collect(), |index| {
            self.cell(index).is_some_and(Cell::has_run)
        })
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

    /// Its id.
    pub fn id(&self) -> JobId {
        self.record.id
    }

    /// What changes of it.
    pub fn record(&self) -> &JobRecord {
        &self.record
    }

    /// What was asked for.
    pub fn spec(&self) -> &Arc<JobSpec> {
        &self.spec
    }

    /// What each of the tasks is given that may begin now: beams, or after all of them the aggregate.
    pub fn each(&self) -> &Resources {
        let own = self.aggregate_reserves.as_ref();
        own.filter(|_| self.beams_over()).unwrap_or(&self.reserves)
    }

    /// What it holds on a node.
    pub fn granted_on(&self, no: NodeNo) -> Resources {
        let own = self.aggregate_reserves.as_ref();
        let each = own.filter(|_| self.aggregate_on == Some(no));
        let each = each.unwrap_or(&self.reserves);
        Resources::default().plus(each, self.lanes_on(no))
    }

    /// Its tasks by state. For a job on another cluster, these are the last reported counts.
    pub fn counts(&self) -> Counts {
        let reported = self.record.remote.as_ref().and_then(|run| run.counts);
        reported.unwrap_or(self.counts)
    }

    /// What the leader has seen of it.
    pub fn seen(&self) -> &JobStats {
        &self.seen
    }

    /// What is known of it as a sweep.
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

    /// The cells from number `from` on, with their numbers.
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

    /// The numbers of the blocks in which a task is anything but queued since the start.
    pub fn touched_blocks(&self) -> impl Iterator<Item = u32> + '_ {
        self.blocks.keys().copied()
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

    /// Whether all beams of a sweep are over (so that the aggregate may run).
    pub fn beams_over(&self) -> bool {
        beams_over(&self.spec, &self.counts)
    }

    /// Numbers of the tasks that could be placed now, lowest first; whether the job as a whole may go on is
    /// [`Job::is_open`].
    pub fn ready(&self) -> impl Iterator<Item = std::ops::Range<u32>> + '_ {
        let open = in_turn(&self.spec, &self.counts);
        self.ready
            .ranges()
            .flat_map(move |r| open.clone().map(|o| r.start.max(o.start)..r.end.min(o.end)))
            .filter(|r| !r.is_empty())
    }

    /// How many tasks could be placed now.
    pub fn ready_len(&self) -> u32 {
        if self.spec.sweep().is_some_and(|sweep| sweep.learns()) {
            return self.ready().map(|r| r.end - r.start).sum();
        }
        let held_back = match aggregate_of(&self.spec) {
            Some(a) if !self.beams_over() => u32::from(self.ready.contains(a)),
            _ => 0,
        };
        self.ready.len() - held_back
    }

    /// Whether it belongs in the queue: it has tasks that are ready, or that wait on nodes though it may have more lanes.
    pub(crate) fn wants_room(&self) -> bool {
        let ahead = self.counts.placed() > self.lanes_total && self.lanes_left() > 0;
        self.is_open() && (ahead || self.ready_len() > 0)
    }

    /// Whether tasks of it may be placed: not over, not paused, not being cancelled, nothing to wait for,
    /// and not on another cluster.
    pub fn is_open(&self) -> bool {
        self.record.is_runnable() && self.record.remote.is_none()
    }

    /// Tasks it may run at once, by node.
    pub fn lanes(&self) -> &BTreeMap<NodeNo, u32> {
        &self.lanes
    }

    /// Tasks it may run at once on one node.
    pub fn lanes_on(&self, node: NodeNo) -> u32 {
        self.lanes.get(&node).copied().unwrap_or(0)
    }

    /// Tasks it may run at once on all nodes.
    pub fn lanes_total(&self) -> u32 {
        self.lanes_total
    }

    /// How many more lanes its `concurrency` allows.
    pub fn lanes_left(&self) -> u32 {
        self.spec
            .concurrency
            .unwrap_or(u32::MAX)
            .saturating_sub(self.lanes_total)
    }

    /// How many of its tasks a node holds.
    pub fn placed_on(&self, node: NodeNo) -> u32 {
        self.on.get(&node).map_or(0, Ranges::len)
    }

    /// The numbers of those tasks.
    pub fn tasks_on(&self, node: NodeNo) -> impl Iterator<Item = u32> + '_ {
        self.on.get(&node).into_iter().flat_map(Ranges::iter)
    }

    /// Why a placed task is to be stopped, if it is.
    pub fn stop_reason(&self, index: u32) -> Option<Reason> {
        let stopped = self.sweep.as_ref().is_some_and(|s| s.is_stopped(index));
        self.record
            .cancel
            .or(stopped.then_some(Reason::EarlyStopped))
            .or_else(|| self.cell(index)?.stop_reason())
    }
}

/// Number of the aggregate's task.
pub(crate) fn aggregate_of(spec: &JobSpec) -> Option<u32> {
    spec.sweep().and_then(|s| s.aggregate_index())
}

/// Whether a sweep has an aggregate, and every other task is over. The aggregate is never over before them.
pub(crate) fn beams_over(spec: &JobSpec, counts: &Counts) -> bool {
    let has_aggregate = spec.sweep().is_some_and(|s| s.aggregate.is_some());
    has_aggregate && counts.finished() + 1 >= counts.total()
}

/// The tasks that wait for no others of their job: a stage of a search waits for the one before, and the aggregate for all.
pub(crate) fn in_turn(spec: &JobSpec, counts: &Counts) -> [std::ops::Range<u32>; 2] {
    let Some(sweep) = spec.sweep().filter(|_| !beams_over(spec, counts)) else {
        return [0..u32::MAX, 0..0];
    };
    let open = sweep
        .plan()
        .and_then(|plan| plan.open_beams(counts.finished()));
    let end = open.map_or(u32::MAX, |beams| sweep.task_of(beams));
    let aggregate = sweep.aggregate_index().unwrap_or(end);
    [0..end.min(aggregate), aggregate.saturating_add(1)..end]
}
