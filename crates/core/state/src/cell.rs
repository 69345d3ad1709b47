//! A task's state and attempt counters in 16 bytes, without any payload.

use prism_types::{NodeNo, Reason, TaskState, TimeMs};
use serde::{Deserialize, Serialize};

/// Where one task stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cell {
    /// Its state.
    pub state: TaskState,
    /// Why it is there: the last failure of a `RETRYING` or `FAILED` task, why it was cancelled, or
    /// [`Reason::EarlyStopped`] on a `COMPLETED` beam.
    pub reason: Option<Reason>,
    /// Failures that count against `retries`.
    pub failures: u8,
    /// Times its node or supervisor was lost.
    pub losses: u8,
    /// Attempts handed out so far, and the number of the latest one. 0: never placed.
    pub attempt: u32,
    /// The node's number while placed and after its end; the moment it is due (Unix ms) while `RETRYING`.
    slot: u64,
}

/// Slot of a task that was never placed.
const NOWHERE: u64 = u64::MAX;

impl Cell {
    /// Whether it came to an end of its own, and was not cancelled.
    pub(crate) fn has_run(self) -> bool {
        matches!(self.state, TaskState::Completed | TaskState::Failed)
    }

    /// A task nobody has touched.
    pub const UNTOUCHED: Self = Self {
        state: TaskState::Queued,
        reason: None,
        failures: 0,
        losses: 0,
        attempt: 0,
        slot: NOWHERE,
    };

    /// The node it is placed on, or ended on.
    pub fn node(&self) -> Option<NodeNo> {
        if self.state == TaskState::Retrying {
            return None;
        }
        u32::try_from(self.slot).ok().map(NodeNo)
    }

    /// The node that holds it now.
    pub fn placed_on(&self) -> Option<NodeNo> {
        self.is_placed().then(|| self.node())?
    }

    /// When a `RETRYING` task is due.
    pub fn due(&self) -> Option<TimeMs> {
        (self.state == TaskState::Retrying).then_some(TimeMs(self.slot))
    }

    /// Whether a node holds it: `ASSIGNED` or `RUNNING`.
    pub fn is_placed(&self) -> bool {
        matches!(self.state, TaskState::Assigned | TaskState::Running)
    }

    /// Given to a node as its next attempt.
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

    /// Started where it is.
    #[doc(hidden)]
    pub fn running(self) -> Self {
        Self {
            state: TaskState::Running,
            ..self
        }
    }

    /// Still placed, and to be stopped by request.
    pub(crate) fn stopping(self) -> Self {
        Self {
            reason: Some(Reason::Cancelled),
            ..self
        }
    }

    /// Still placed, and to be stopped and requeued. The layout is fixed, so a reason marks this.
    pub(crate) fn preempted(self) -> Self {
        Self {
            reason: Some(Reason::NoPlacement),
            ..self
        }
    }

    /// Whether it is being stopped for work of a higher priority.
    pub fn is_preempted(&self) -> bool {
        self.reason == Some(Reason::NoPlacement) && self.is_placed()
    }

    /// Why it alone is to be stopped, if it is.
    pub(crate) fn stop_reason(&self) -> Option<Reason> {
        self.reason
            .filter(|reason| self.is_placed() && *reason == Reason::Cancelled)
    }

    /// Back in the queue; its next attempt has a new number.
    pub(crate) fn queued(self) -> Self {
        Self {
            state: TaskState::Queued,
            reason: None,
            slot: NOWHERE,
            ..self
        }
    }

    /// The same, given back by a node that has not begun it: that was no attempt.
    pub(crate) fn returned(self) -> Self {
        let was_none = self.state == TaskState::Assigned;
        Self {
            attempt: self.attempt.saturating_sub(u32::from(was_none)),
            ..self.queued()
        }
    }

    /// Waits until `due`, because of `reason`.
    #[doc(hidden)]
    pub fn retrying(self, reason: Reason, due: TimeMs) -> Self {
        Self {
            state: TaskState::Retrying,
            reason: Some(reason),
            slot: due.0,
            ..self
        }
    }

    /// Over.
    #[doc(hidden)]
    pub fn ended(self, state: TaskState, reason: Option<Reason>) -> Self {
        let slot = self.node().map_or(NOWHERE, |n| u64::from(n.0));
        Self {
            state,
            reason,
            slot,
            ..self
        }
    }

    /// In the queue again with a fresh budget of retries.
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
