//! Per-job scheduling statistics: failures by node, task durations and waiting time. They are not stored, reset with
//! each leader and are ignored when states are compared.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Millis, NodeNo, Reason, TaskState, TimeMs};

use crate::{Cell, Job};

/// Number of failed attempts, with none completed, after which a node is excluded.
const EXCLUDE_AFTER_FAILURES: u32 = 4;
/// Minimum ratio of completions to failures on the other nodes before a node is excluded.
const SUCCESS_RATIO_MIN: u32 = 4;

/// A failure within this time suggests that the node lacks something the task needs.
const FAST_FAILURE: Millis = Millis(5_000);

/// How long a retry waits for another node. The wait is unlimited if its node is known to be at fault.
const OTHER_NODE_WAIT: Millis = Millis(30_000);

/// A job's finished attempts on one node.
#[derive(Clone, Copy, Debug, Default)]
struct AttemptStats {
    completed: u32,
    failed: u32,
    /// Whether any attempt ran for longer than `FAST_FAILURE`.
    has_long_run: bool,
    /// When the first attempt finished.
    first_finished: Option<TimeMs>,
    /// Whether the node is known to be the cause: a program did not start there, or a task that failed there completed elsewhere.
    is_at_fault: bool,
    /// The job's completed count at this node's last failure. `trials` counts the node's failed trial runs.
    completed_at_failure: u32,
    trials: u32,
}

impl AttemptStats {
    fn fails_fast(&self) -> bool {
        self.failed > 0 && self.completed == 0 && !self.has_long_run
    }

    /// Whether an excluded node is due for a trial run, since the tasks may have been at fault. The
    /// interval quadruples after each trial.
    fn is_trial_due(&self, completed: u32) -> bool {
        let wait = self
            .failed
            .saturating_mul(4_u32.saturating_pow(self.trials));
        self.failed >= EXCLUDE_AFTER_FAILURES
            && !self.is_at_fault
            && completed - self.completed_at_failure >= wait
    }
}

/// Scheduling statistics for one job.
#[derive(Clone, Debug, Default)]
pub struct JobStats {
    /// A sequence number, assigned when the job enters the queue or releases its last task slot.
    pub(crate) ticket: u64,
    /// When the job last entered the queue, gained a task slot or released its last one.
    pub(crate) waits_since: TimeMs,
    /// Start times of running tasks by index. `running` orders the same tasks by node.
    started: BTreeMap<u32, TimeMs>,
    running: BTreeSet<(NodeNo, TimeMs, u32)>,
    /// Duration of the most recently completed task.
    last_duration: Millis,
    attempts: BTreeMap<NodeNo, AttemptStats>,
    /// How many tasks have completed, on any node.
    completed: u32,
    /// The node of the last failed attempt, for each task that will be retried.
    failed_on: BTreeMap<u32, NodeNo>,
}

impl PartialEq for JobStats {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

impl JobStats {
    /// Updates the failure statistics for a task's state change.
    #[doc(hidden)]
    pub fn record_transition(&mut self, index: u32, old: Cell, new: Cell) {
        if old.state.is_final() && !new.state.is_final() {
            // A manual retry suggests that the user has fixed the cause.
            self.attempts.clear();
        }
        let Some(node) = old.placed_on() else {
            if new.state.is_final() {
                self.failed_on.remove(&index);
            }
            return;
        };
        // A task's memory limit is the same on every node, so exceeding it is not the node's fault.
        let is_failure = !matches!(
            new.reason,
            Some(Reason::Lost | Reason::Cancelled | Reason::OutOfMemory)
        );
        match new.state {
            TaskState::Completed => {
                self.completed = self.completed.saturating_add(1);
                self.attempts.entry(node).or_default().completed += 1;
                let before = self.failed_on.get(&index).filter(|before| **before != node);
                if let Some(before) = before.and_then(|before| self.attempts.get_mut(before)) {
                    before.is_at_fault = true;
                }
            }
            TaskState::Failed | TaskState::Retrying if is_failure => {
                let here = self.attempts.entry(node).or_default();
                here.trials += u32::from(here.is_trial_due(self.completed));
                (here.failed, here.completed_at_failure) = (here.failed + 1, self.completed);
                here.is_at_fault |= new.reason == Some(Reason::StartFailed);
            }
            _ => {}
        }
        if new.state == TaskState::Retrying {
            self.failed_on.insert(index, node);
        } else if new.state.is_final() {
            self.failed_on.remove(&index);
        }
    }

    /// Updates the timing statistics when a task starts or stops running.
    pub(crate) fn record_timing(&mut self, index: u32, old: Cell, new: Cell, now: TimeMs) {
        let running_on = |cell: Cell| {
            cell.placed_on()
                .filter(|_| cell.state == TaskState::Running)
        };
        if let Some(attempts) = old
            .placed_on()
            .and_then(|node| self.attempts.get_mut(&node))
        {
            attempts.first_finished.get_or_insert(now);
        }
        if running_on(old) == running_on(new) && new.state != TaskState::Completed {
            return;
        }
        let started = self.started.remove(&index);
        if let Some((node, at)) = running_on(old).zip(started) {
            self.running.remove(&(node, at, index));
        }
        if let Some(attempts) = running_on(old).and_then(|node| self.attempts.get_mut(&node)) {
            attempts.has_long_run |= started.is_some_and(|at| now.since(at) > FAST_FAILURE);
        }
        if new.state == TaskState::Completed {
            // Nodes do not report the start of short tasks.
            self.last_duration = now.since(started.unwrap_or(now));
        }
        if let Some(node) = running_on(new) {
            self.started.insert(index, now);
            self.running.insert((node, now, index));
        }
    }

    /// Returns when the job started waiting for more task slots.
    pub fn waits_since(&self) -> TimeMs {
        self.waits_since
    }

    /// Estimates how many of the job's `slots` on a node will stay busy for longer than
    /// `threshold`: those whose task has already run that long, or all if the last completed task
    /// did.
    pub fn slow_on(&self, node: NodeNo, slots: u32, threshold: Millis, now: TimeMs) -> u32 {
        if self.last_duration > threshold {
            return slots;
        }
        let before = TimeMs(now.0.saturating_sub(threshold.0));
        let old = self.running.range((node, TimeMs(0), 0)..(node, before, 0));
        u32::try_from(old.count()).map_or(slots, |old| old.min(slots))
    }

    /// Returns the job's order among jobs without a task slot. A lower number has waited longer.
    pub fn ticket(&self) -> u64 {
        self.ticket
    }

    /// Returns the number of failed attempts on a node, including those of tasks that completed elsewhere.
    pub fn failures_on(&self, node: NodeNo) -> u32 {
        self.attempts
            .get(&node)
            .map_or(0, |attempts| attempts.failed)
    }

    /// Whether any task has completed on the node.
    pub(crate) fn has_completed_on(&self, node: NodeNo) -> bool {
        self.attempts
            .get(&node)
            .is_some_and(|attempts| attempts.completed > 0)
    }

    /// Returns the node of a task's last failure, if all the job's attempts there failed quickly.
    pub(crate) fn suspect_node(&self, index: u32) -> Option<NodeNo> {
        let node = *self.failed_on.get(&index)?;
        self.attempts.get(&node)?.fails_fast().then_some(node)
    }

    /// Whether a task's last attempt failed on the node.
    pub fn failed_on(&self, index: u32, node: NodeNo) -> bool {
        self.failed_on.get(&index) == Some(&node)
    }

    /// Whether every waiting task is a retry of a fast failure on this node, where none of the
    /// job's tasks has completed or is running. Such tasks should wait for another node rather than
    /// use up their retries. `waiting` is the number of tasks for which `is_waiting` is true.
    pub(crate) fn would_fail_again(
        &self,
        node: NodeNo,
        waiting: u32,
        is_waiting: impl Fn(u32) -> bool,
    ) -> bool {
        let is_suspect = |attempts: &AttemptStats| attempts.failed > 0 && attempts.completed == 0;
        let here = self
            .attempts
            .get(&node)
            .is_some_and(AttemptStats::fails_fast);
        // If several nodes fail, the job is more likely at fault.
        let is_only_suspect = || {
            self.attempts
                .values()
                .filter(|attempts| is_suspect(attempts))
                .count()
                == 1
        };
        let runs = || {
            self.running
                .range((node, TimeMs(0), 0)..)
                .next()
                .is_some_and(|run| run.0 == node)
        };
        let retries = self
            .failed_on
            .iter()
            .filter(|(index, on)| **on == node && is_waiting(**index));
        let waiting = waiting as usize;
        here && (1..=self.failed_on.len()).contains(&waiting)
            && !runs()
            && is_only_suspect()
            && retries.count() == waiting
    }

    /// Returns a node's failure count if all attempts there failed, while those on other nodes
    /// mostly complete or are still running.
    pub fn only_fails_on(&self, node: NodeNo, runs_elsewhere: bool) -> Option<u32> {
        let here = self.attempts.get(&node)?;
        if here.failed < EXCLUDE_AFTER_FAILURES
            || here.completed > 0
            || here.is_trial_due(self.completed)
        {
            return None;
        }
        let elsewhere = self.attempts.iter().filter(|(other, _)| **other != node);
        let (mut completed, mut failed) = (0_u32, 0_u32);
        for (_, attempts) in elsewhere {
            completed = completed.saturating_add(attempts.completed);
            failed = failed.saturating_add(attempts.failed);
        }
        let has_evidence = completed > 0 || (failed == 0 && runs_elsewhere);
        (has_evidence && completed >= failed.saturating_mul(SUCCESS_RATIO_MIN))
            .then_some(here.failed)
    }
}

impl Job {
    /// Whether all the job's waiting tasks just failed on this node and should be retried on another.
    pub fn would_fail_again_on(&self, node: NodeNo, now: TimeMs) -> bool {
        let should_wait = |here: &AttemptStats| {
            here.is_at_fault
                || here
                    .first_finished
                    .is_some_and(|at| now < at.after(OTHER_NODE_WAIT))
        };
        let waiting = self.counts.of(TaskState::Queued) + self.counts.of(TaskState::Retrying);
        let is_waiting = |index| self.cell(index).is_some_and(|cell| !cell.is_placed());
        self.stats.attempts.get(&node).is_some_and(should_wait)
            && self.stats.would_fail_again(node, waiting, is_waiting)
    }
}
