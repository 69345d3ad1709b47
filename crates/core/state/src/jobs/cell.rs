//! A task's state and attempt counters in 16 bytes, without any payload.

use prism_types::{NodeNo, Reason, TaskState, TimeMs};
use serde::{Deserialize, Serialize};

/// The scheduling state of one task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cell {
    /// Current state.
    pub state: TaskState,
    /// The last failure of a `RETRYING` or `FAILED` task, the reason for a cancellation, or
    /// [`Reason::EarlyStopped`] for a `COMPLETED` beam.
    pub reason: Option<Reason>,
    /// Failures that count against `retries`.
    pub failures: u8,
    /// Number of times that the task's node or supervisor was lost.
    pub losses: u8,
    /// Number of the latest attempt; 0 if the task was never assigned.
    pub attempt: u32,
    /// The node number while assigned and after finishing, or the retry time in Unix milliseconds while `RETRYING`.
    slot: u64,
}

/// The `slot` value of a task that has no node.
const NO_NODE: u64 = u64::MAX;

impl Cell {
    /// Whether the task completed or failed, as opposed to being cancelled or unfinished.
    pub(crate) fn has_run(self) -> bool {
        matches!(self.state, TaskState::Completed | TaskState::Failed)
    }

    /// The initial state of a task.
    pub const UNTOUCHED: Self = Self {
        state: TaskState::Queued,
        reason: None,
        failures: 0,
        losses: 0,
        attempt: 0,
        slot: NO_NODE,
    };

    /// The node that the task is assigned to or finished on.
    pub fn node(&self) -> Option<NodeNo> {
        if self.state == TaskState::Retrying {
            return None;
        }
        u32::try_from(self.slot).ok().map(NodeNo)
    }

    /// The node that currently holds the task.
    pub fn placed_on(&self) -> Option<NodeNo> {
        self.is_placed().then(|| self.node())?
    }

    /// When a `RETRYING` task is due, unless it waits for a higher memory limit.
    pub fn due(&self) -> Option<TimeMs> {
        (self.state == TaskState::Retrying && !self.awaits_memory()).then_some(TimeMs(self.slot))
    }

    /// Whether the task's retry waits, without a timer, until the job's memory limit can be raised.
    pub fn awaits_memory(&self) -> bool {
        self.state == TaskState::Retrying && self.slot == NO_NODE
    }

    /// Postpones a retry until the job's memory limit can be raised.
    pub(crate) fn awaiting_memory(self) -> Self {
        Self {
            slot: NO_NODE,
            ..self
        }
    }

    /// Whether the task is `ASSIGNED` or `RUNNING`.
    pub fn is_placed(&self) -> bool {
        matches!(self.state, TaskState::Assigned | TaskState::Running)
    }

    /// Assigns the task to a node as its next attempt.
    #[doc(hidden)]
    pub fn assigned(self, node: NodeNo) -> Self {
        Self {
            state: TaskState::Assigned,
            reason: None,
            attempt: self.attempt.saturating_add(1),
            slot: u64::from(node.0),
            ..self
        }
    }

    /// Marks the task as running on its node.
    #[doc(hidden)]
    pub fn running(self) -> Self {
        Self {
            state: TaskState::Running,
            ..self
        }
    }

    /// Marks an assigned task as being cancelled.
    pub(crate) fn stopping(self) -> Self {
        Self {
            reason: Some(Reason::Cancelled),
            ..self
        }
    }

    /// Marks an assigned task to be stopped and requeued. The layout is fixed, so `reason` serves as the flag.
    pub(crate) fn preempted(self) -> Self {
        Self {
            reason: Some(Reason::NoPlacement),
            ..self
        }
    }

    /// Whether the task is being stopped for higher-priority work.
    pub fn is_preempted(&self) -> bool {
        self.reason == Some(Reason::NoPlacement) && self.is_placed()
    }

    /// The reason, if this individual task is being cancelled.
    pub(crate) fn stop_reason(&self) -> Option<Reason> {
        self.reason
            .filter(|reason| self.is_placed() && *reason == Reason::Cancelled)
    }

    /// Requeues the task. Its next attempt gets a new number.
    pub(crate) fn queued(self) -> Self {
        Self {
            state: TaskState::Queued,
            reason: None,
            slot: NO_NODE,
            ..self
        }
    }

    /// Requeues a task that its node returned unstarted, without counting an attempt.
    pub(crate) fn returned(self) -> Self {
        let never_started = self.state == TaskState::Assigned;
        Self {
            attempt: self.attempt.saturating_sub(u32::from(never_started)),
            ..self.queued()
        }
    }

    /// Schedules a retry at `due` after a failure with `reason`.
    #[doc(hidden)]
    pub fn retrying(self, reason: Reason, due: TimeMs) -> Self {
        Self {
            state: TaskState::Retrying,
            reason: Some(reason),
            slot: due.0,
            ..self
        }
    }

    /// Moves the task to a final state.
    #[doc(hidden)]
    pub fn ended(self, state: TaskState, reason: Option<Reason>) -> Self {
        let slot = self.node().map_or(NO_NODE, |n| u64::from(n.0));
        Self {
            state,
            reason,
            slot,
            ..self
        }
    }

    /// Requeues the task with a fresh retry budget.
    #[doc(hidden)]
    pub fn renewed(self) -> Self {
        Self {
            failures: 0,
            losses: 0,
            ..self.queued()
        }
    }
}

const _: () = assert!(size_of::<Cell>() == 16, "a million tasks fit in 16 MB");
