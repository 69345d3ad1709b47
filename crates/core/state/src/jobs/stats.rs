//! Per-job scheduling statistics: failures by node, task durations and waiting time. They are not stored, reset with
//! each leader and are ignored when states are compared.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Millis, NodeNo, Reason, TaskState, TimeMs};

use crate::{Cell, Job};

/// So many attempts fail on a node, and none completes, before it is left out.
const ENOUGH: u32 = 4;
/// Elsewhere so many complete for each that fails.
const MOSTLY: u32 = 4;

/// What fails within this time may have lacked something on its node.
const AT_ONCE: Millis = Millis(5_000);

/// So long a retry waits for another node, unless its own is known to be the cause.
const PATIENCE: Millis = Millis(30_000);

/// Attempts that are over.
#[derive(Clone, Copy, Debug, Default)]
struct AttemptStats {
    completed: u32,
    failed: u32,
    /// Whether one of those had run for some time.
    has_run: bool,
    /// When the first of them was over.
    first: Option<TimeMs>,
    /// Whether the node is known to be the cause: a program did not start there, or a task that failed there completed elsewhere.
    is_to_blame: bool,
    /// How many had completed on all nodes at its last failure, and how many trials it has failed.
    failed_at: u32,
    trials: u32,
}

impl AttemptStats {
    fn fails_at_once(&self) -> bool {
        self.failed > 0 && self.completed == 0 && !self.has_run
    }

    /// Whether a node that only failed is tried again: its tasks may have been bad ones. Each trial comes four times later.
    fn has_trial(&self, completed: u32) -> bool {
        let wait = self
            .failed
            .saturating_mul(4_u32.saturating_pow(self.trials));
        self.failed >= ENOUGH && !self.is_to_blame && completed - self.failed_at >= wait
    }
}

/// What was seen.
#[derive(Clone, Debug, Default)]
pub struct JobStats {
    /// Grows from job to job: who came into the queue, or gave up its last lane, later has a larger one.
    pub(crate) ticket: u64,
    /// When it came into the queue, got another lane, or gave up its last.
    pub(crate) waits_since: TimeMs,
    /// When its running tasks began, by their number and by their node.
    began: BTreeMap<u32, TimeMs>,
    running: BTreeSet<(NodeNo, TimeMs, u32)>,
    /// How long the task ran that completed last.
    took: Millis,
    ended: BTreeMap<NodeNo, AttemptStats>,
    /// How many tasks have completed, on any node.
    completed: u32,
    /// Where the last attempt failed of tasks that are to be tried again.
    failed_on: BTreeMap<u32, NodeNo>,
}

impl PartialEq for JobStats {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

impl JobStats {
    /// A task of the job is somewhere else from now on.
    #[doc(hidden)]
    pub fn note(&mut self, index: u32, old: Cell, new: Cell) {
        if old.state.is_final() && !new.state.is_final() {
            // Who asks for another try may have mended the cause.
            self.ended.clear();
        }
        let Some(no) = old.placed_on() else {
            if new.state.is_final() {
                self.failed_on.remove(&index);
            }
            return;
        };
        // A task's limit of memory is the same on every node.
        let is_failure = !matches!(
            new.reason,
            Some(Reason::Lost | Reason::Cancelled | Reason::OutOfMemory)
        );
        match new.state {
            TaskState::Completed => {
                self.completed = self.completed.saturating_add(1);
                self.ended.entry(no).or_default().completed += 1;
                let before = self.failed_on.get(&index).filter(|before| **before != no);
                if let Some(before) = before.and_then(|before| self.ended.get_mut(before)) {
                    before.is_to_blame = true;
                }
            }
            TaskState::Failed | TaskState::Retrying if is_failure => {
                let here = self.ended.entry(no).or_default();
                here.trials += u32::from(here.has_trial(self.completed));
                (here.failed, here.failed_at) = (here.failed + 1, self.completed);
                here.is_to_blame |= new.reason == Some(Reason::StartFailed);
            }
            _ => {}
        }
        if new.state == TaskState::Retrying {
            self.failed_on.insert(index, no);
        } else if new.state.is_final() {
            self.failed_on.remove(&index);
        }
    }

    /// A task of the job has begun, or runs no more.
    pub(crate) fn note_run(&mut self, index: u32, old: Cell, new: Cell, now: TimeMs) {
        let on = |cell: Cell| {
            cell.placed_on()
                .filter(|_| cell.state == TaskState::Running)
        };
        if let Some(ended) = old.placed_on().and_then(|no| self.ended.get_mut(&no)) {
            ended.first.get_or_insert(now);
        }
        if on(old) == on(new) && new.state != TaskState::Completed {
            return;
        }
        let began = self.began.remove(&index);
        if let Some((no, at)) = on(old).zip(began) {
            self.running.remove(&(no, at, index));
        }
        if let Some(ended) = on(old).and_then(|no| self.ended.get_mut(&no)) {
            ended.has_run |= began.is_some_and(|at| now.since(at) > AT_ONCE);
        }
        if new.state == TaskState::Completed {
            // The beginning of a short one is not told.
            self.took = now.since(began.unwrap_or(now));
        }
        if let Some(no) = on(new) {
            self.began.insert(index, now);
            self.running.insert((no, now, index));
        }
    }

    /// Since when it has got no more lanes.
    pub fn waits_since(&self) -> TimeMs {
        self.waits_since
    }

    /// How many of its `lanes` on a node are likely to be taken for longer than `long`: those whose task has run as long already, and
    /// all if its tasks take that.
    pub fn slow_on(&self, no: NodeNo, lanes: u32, long: Millis, now: TimeMs) -> u32 {
        if self.took > long {
            return lanes;
        }
        let before = TimeMs(now.0.saturating_sub(long.0));
        let old = self.running.range((no, TimeMs(0), 0)..(no, before, 0));
        u32::try_from(old.count()).map_or(lanes, |old| old.min(lanes))
    }

    /// Among jobs without a place, who has waited longer for one has a smaller number.
    pub fn ticket(&self) -> u64 {
        self.ticket
    }

    /// How many attempts failed on a node, also of tasks that completed elsewhere.
    pub fn failures_on(&self, no: NodeNo) -> u32 {
        self.ended.get(&no).map_or(0, |ended| ended.failed)
    }

    /// Whether a task has completed there.
    pub(crate) fn has_completed_on(&self, no: NodeNo) -> bool {
        self.ended.get(&no).is_some_and(|ended| ended.completed > 0)
    }

    /// The node on which a task failed last, if all of the job have failed at once there.
    pub(crate) fn blames(&self, index: u32) -> Option<NodeNo> {
        let no = *self.failed_on.get(&index)?;
        self.ended.get(&no)?.fails_at_once().then_some(no)
    }

    /// Whether the last attempt of a task failed there.
    pub fn failed_on(&self, index: u32, no: NodeNo) -> bool {
        self.failed_on.get(&index) == Some(&no)
    }

    /// Whether all that waits of the job are retries of what failed at once on this node, where nothing of it has completed or runs. These
    /// had better wait for another node than use up their tries. `waiting`: how many wait, and `waits`: whether a task is one of them.
    pub(crate) fn would_fail_again(
        &self,
        no: NodeNo,
        waiting: u32,
        waits: impl Fn(u32) -> bool,
    ) -> bool {
        let is_suspect = |ended: &AttemptStats| ended.failed > 0 && ended.completed == 0;
        let here = self.ended.get(&no).is_some_and(AttemptStats::fails_at_once);
        // Where it has failed on several, it is more likely the job.
        let is_alone = || {
            self.ended
                .values()
                .filter(|ended| is_suspect(ended))
                .count()
                == 1
        };
        let runs = || {
            self.running
                .range((no, TimeMs(0), 0)..)
                .next()
                .is_some_and(|run| run.0 == no)
        };
        let again = self
            .failed_on
            .iter()
            .filter(|(index, on)| **on == no && waits(**index));
        let waiting = waiting as usize;
        here && (1..=self.failed_on.len()).contains(&waiting)
            && !runs()
            && is_alone()
            && again.count() == waiting
    }

    /// How many of its tasks failed on a node, if all did and those on others complete, or are not over yet.
    pub fn only_fails_on(&self, no: NodeNo, others: bool) -> Option<u32> {
        let here = self.ended.get(&no)?;
        if here.failed < ENOUGH || here.completed > 0 || here.has_trial(self.completed) {
            return None;
        }
        let elsewhere = self.ended.iter().filter(|(other, _)| **other != no);
        let (mut completed, mut failed) = (0_u32, 0_u32);
        for (_, ended) in elsewhere {
            completed = completed.saturating_add(ended.completed);
            failed = failed.saturating_add(ended.failed);
        }
        let known = completed > 0 || (failed == 0 && others);
        (known && completed >= failed.saturating_mul(MOSTLY)).then_some(here.failed)
    }
}

impl Job {
    /// Whether all of it that waits has just failed on this node, and is to be tried on another.
    pub fn would_fail_again_on(&self, no: NodeNo, now: TimeMs) -> bool {
        let is_worth = |here: &AttemptStats| {
            here.is_to_blame || here.first.is_some_and(|at| now < at.after(PATIENCE))
        };
        let waiting = self.counts.of(TaskState::Queued) + self.counts.of(TaskState::Retrying);
        let waits = |index| self.cell(index).is_some_and(|cell| !cell.is_placed());
        self.stats.ended.get(&no).is_some_and(is_worth)
            && self.stats.would_fail_again(no, waiting, waits)
    }
}
