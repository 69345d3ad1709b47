//! A copy-on-write view of one job. A command handler edits the draft, which is then converted into
//! the changes to commit.
//!
//! A cell is the state of one task, and a block stores a range of cells. A beam is one trial of a
//! sweep, and a rung is a step at which early stopping compares beams.

use std::collections::BTreeMap;

use prism_types::{JobId, NodeNo, Reason, Resources, TaskState};

use crate::jobs::job::{beams_finished, locate, unblocked_tasks};
use crate::jobs::sweep::rung_at;
use crate::{
    ATTEMPT_HISTORIES_MAX, ATTEMPTS_KEPT, AttemptRecord, BLOCK, BeamRecord, Block, Cell, Change,
    Counts, FirstRun, Job, JobChange, JobRecord, ResultRecord, SweepRecord,
};

struct BlockDraft {
    cells: Vec<Cell>,
    results: u32,
    records: Vec<ResultRecord>,
}

pub(crate) struct JobDraft<'a> {
    pub job: &'a Job,
    record: Option<Box<JobRecord>>,
    blocks: BTreeMap<u32, BlockDraft>,
    /// Attempt histories that this decision writes.
    attempts: BTreeMap<u32, Vec<AttemptRecord>>,
    /// Number of tasks with a history, including those in `attempts`.
    histories: usize,
    /// Pending writes and deletions of first-run records, for tasks that are run twice to verify their result.
    first_runs: BTreeMap<u32, Option<FirstRun>>,
    pub counts: Counts,
    /// Placed tasks on the nodes that this decision touches.
    placed: BTreeMap<NodeNo, u32>,
    /// Concurrency slot counts that this decision changes, by node.
    slots: BTreeMap<NodeNo, u32>,
    pub slots_total: u32,
    sweep: Option<SweepRecord>,
    pub beams: BTreeMap<u32, BeamRecord>,
    /// Copies of the rungs that this decision writes.
    pub rungs: BTreeMap<u32, Vec<(f64, u32)>>,
}

impl<'a> JobDraft<'a> {
    pub fn new(job: &'a Job) -> Self {
        Self {
            job,
            record: None,
            blocks: BTreeMap::new(),
            attempts: BTreeMap::new(),
            histories: job.attempts.len(),
            first_runs: BTreeMap::new(),
            counts: job.counts,
            placed: BTreeMap::new(),
            slots: BTreeMap::new(),
            slots_total: job.slots_total,
            sweep: None,
            beams: BTreeMap::new(),
            rungs: BTreeMap::new(),
        }
    }

    pub fn record(&self) -> &JobRecord {
        self.record.as_deref().unwrap_or(&self.job.record)
    }

    pub fn record_mut(&mut self) -> &mut JobRecord {
        let job = self.job;
        self.record
            .get_or_insert_with(|| Box::new(job.record.clone()))
    }

    pub fn cell(&self, index: u32) -> Option<Cell> {
        let (number, offset) = locate(index);
        match self.blocks.get(&number) {
            Some(block) => block.cells.get(offset).copied(),
            None => self.job.cell(index),
        }
    }

    fn block(&mut self, number: u32) -> &mut BlockDraft {
        let job = self.job;
        self.blocks.entry(number).or_insert_with(|| BlockDraft {
            cells: job.block_cells(number),
            results: job.blocks.get(&number).map_or(0, |b| b.results),
            records: Vec::new(),
        })
    }

    /// Replaces a cell; an index beyond the job changes nothing.
    pub fn set(&mut self, index: u32, new: Cell) {
        let (number, offset) = locate(index);
        let Some(cell) = self.block(number).cells.get_mut(offset) else {
            return;
        };
        let old = std::mem::replace(cell, new);
        self.counts.transition(old.state, new.state);
        // Delete the first-run record in every final state, so that `job retry` repeats both
        // verification runs and no record outlives its job.
        if new.state.is_final()
            && (self.job.first_run(index).is_some() || self.first_runs.contains_key(&index))
        {
            self.first_runs.insert(index, None);
        }
        let (from, to) = (old.placed_on(), new.placed_on());
        if from != to {
            if let Some(no) = from {
                *self.placed_mut(no) -= 1;
            }
            if let Some(no) = to {
                *self.placed_mut(no) += 1;
            }
        }
    }

    fn placed_mut(&mut self, no: NodeNo) -> &mut u32 {
        let job = self.job;
        self.placed.entry(no).or_insert_with(|| job.placed_on(no))
    }

    /// Adds a result, to be stored with the task's block.
    pub fn push_result(&mut self, record: ResultRecord) {
        let (number, _) = locate(record.index);
        self.block(number).records.push(record);
    }

    /// Stores the first successful run of a verified task.
    pub fn put_first_run(&mut self, index: u32, run: FirstRun) {
        self.first_runs.insert(index, Some(run));
    }

    /// Adds to a task's history, within the limits for the task and the job.
    pub fn push_attempt(&mut self, index: u32, attempt: AttemptRecord) {
        let stored = self.job.attempts(index);
        if stored.is_empty() && !self.attempts.contains_key(&index) {
            if self.histories >= ATTEMPT_HISTORIES_MAX {
                return;
            }
            self.histories += 1;
        }
        let history = self
            .attempts
            .entry(index)
            .or_insert_with(|| stored.to_vec());
        if history.len() >= ATTEMPTS_KEPT {
            history.remove(0);
        }
        history.push(attempt);
    }

    pub fn placed_on(&self, no: NodeNo) -> u32 {
        let drafted = self.placed.get(&no).copied();
        drafted.unwrap_or_else(|| self.job.placed_on(no))
    }

    /// Nodes whose number of placed tasks this decision changed.
    pub fn touched_nodes(&self) -> Vec<NodeNo> {
        self.placed.keys().copied().collect()
    }

    pub fn slots_on(&self, no: NodeNo) -> u32 {
        let drafted = self.slots.get(&no).copied();
        drafted.unwrap_or_else(|| self.job.slots_on(no))
    }

    pub fn set_slots(&mut self, no: NodeNo, slots: u32) {
        self.slots_total = self.slots_total - self.slots_on(no) + slots;
        self.slots.insert(no, slots);
    }

    /// Number of additional slots that the job's `concurrency` allows.
    pub fn slots_left(&self) -> u32 {
        let concurrency = self.job.spec.concurrency.unwrap_or(u32::MAX);
        concurrency.saturating_sub(self.slots_total)
    }

    /// The resources reserved by each task that can start now.
    pub fn task_resources(&self) -> Resources {
        let spec = &self.job.spec;
        let are_beams_finished = beams_finished(spec, &self.counts);
        let aggregate = spec.aggregate_resources.filter(|_| are_beams_finished);
        spec.isolation.reserves(aggregate.unwrap_or(spec.resources))
    }

    /// The resources that the job reserves on a node.
    pub fn granted_on(&self, no: NodeNo) -> Resources {
        match self.slots.get(&no) {
            Some(slots) => Resources::default().plus(&self.task_resources(), *slots),
            None => self.job.granted_on(no),
        }
    }

    /// A rung's metric values and beams, including pending changes.
    pub fn rung(&mut self, rung: u32) -> &mut Vec<(f64, u32)> {
        let stored = self.job.sweep.as_deref().map(|s| s.rungs());
        self.rungs.entry(rung).or_insert_with(|| {
            let rung = stored.and_then(|s| s.get(rung as usize));
            rung.cloned().unwrap_or_default()
        })
    }

    /// Removes a failed beam from its rungs, so that it does not affect other beams and starts afresh on a retry.
    pub fn leave_rungs(&mut self, index: u32) {
        let Some(beam) = self.beam(index).filter(|b| !b.rungs.is_empty()).cloned() else {
            return;
        };
        let Some(rule) = self.job.spec.sweep().and_then(|s| s.early_stop.as_ref()) else {
            return;
        };
        for rung in 0..u32::try_from(beam.rungs.len()).unwrap_or(u32::MAX) {
            self.rung(rung_at(rule, index, rung))
                .retain(|(_, other)| *other != index);
        }
        let rungs = Vec::new();
        self.beams.insert(index, BeamRecord { rungs, ..beam });
    }

    pub fn sweep(&self) -> Option<&SweepRecord> {
        self.sweep
            .as_ref()
            .or(self.job.sweep().map(|sweep| &sweep.record))
    }

    pub fn sweep_mut(&mut self) -> &mut SweepRecord {
        let record = self.sweep().cloned().unwrap_or_default();
        self.sweep.insert(record)
    }

    pub fn beam_mut(&mut self, index: u32) -> &mut BeamRecord {
        let stored = self.job.sweep().and_then(|sweep| sweep.beam(index));
        self.beams
            .entry(index)
            .or_insert_with(|| stored.cloned().unwrap_or_default())
    }

    pub fn beam(&self, index: u32) -> Option<&BeamRecord> {
        let sweep = self.job.sweep.as_deref();
        let stored = || sweep.and_then(|s| s.beam(index));
        self.beams.get(&index).or_else(stored)
    }

    /// Why a placed task is to be stopped, if it is.
    pub fn stop_reason(&self, index: u32) -> Option<Reason> {
        let stopped = self.beam(index).is_some_and(|b| b.stopped);
        self.record()
            .cancel
            .or(stopped.then_some(Reason::EarlyStopped))
            .or_else(|| self.cell(index)?.stop_reason())
    }

    /// Whether the job's task ordering allows this task to be scheduled now.
    pub fn is_unblocked(&self, index: u32) -> bool {
        unblocked_tasks(&self.job.spec, &self.counts)
            .iter()
            .any(|range| range.contains(&index))
    }

    /// Whether tasks may be placed at all.
    pub fn is_schedulable(&self) -> bool {
        let r = self.record();
        r.is_runnable() && r.remote.is_none()
    }

    /// The indices of all tasks in one of these states.
    pub fn tasks_in(&self, states: &[TaskState]) -> Vec<u32> {
        let mut found = Vec::new();
        for number in 0..self.job.record.tasks.div_ceil(BLOCK) {
            let stored;
            let cells = match self.blocks.get(&number) {
                Some(block) => &block.cells,
                None => {
                    stored = self.job.block_cells(number);
                    &stored
                }
            };
            let numbered = (number * BLOCK..).zip(cells);
            found.extend(
                numbered
                    .filter(|(_, cell)| states.contains(&cell.state))
                    .map(|(index, _)| index),
            );
        }
        found
    }

    pub fn into_changes(self, id: JobId, out: &mut Vec<Change>) {
        if let Some(record) = self.record
            && *record != self.job.record
        {
            out.push(Change::Job(JobChange::Put(*record)));
        }
        for (number, draft) in self.blocks {
            let new_batches = u32::from(!draft.records.is_empty());
            let block = Block::new(&draft.cells, draft.results + new_batches);
            if self.job.blocks.get(&number) != Some(&block) {
                out.push(Change::Job(JobChange::Block {
                    job: id,
                    number,
                    block,
                }));
            }
            if new_batches > 0 {
                out.push(Change::Job(JobChange::Results {
                    job: id,
                    block: number,
                    seq: draft.results,
                    records: draft.records,
                }));
            }
        }
        for (index, attempts) in self.attempts {
            out.push(Change::Job(JobChange::Attempts(id, index, attempts)));
        }
        for (index, run) in self.first_runs {
            out.push(Change::Job(JobChange::Verification(id, index, run)));
        }
        for (node, slots) in self.slots {
            if self.job.slots_on(node) != slots {
                out.push(Change::Job(JobChange::Slots {
                    job: id,
                    node,
                    slots,
                }));
            }
        }
        if let Some(sweep) = self.sweep {
            out.push(Change::Job(JobChange::Sweep(id, sweep)));
        }
        let beams = self.beams.into_iter();
        out.extend(beams.map(|(beam, record)| Change::Job(JobChange::Beam(id, beam, record))));
    }
}
