//! The calls that wait for the leader, and their deadlines.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use prism_meter::CallRequest;
use prism_types::Id;
use prism_types::model::{CallId, CallRefusal, ModelPrice, RefusalCause};

/// How long a call waits for reservations or a rate limit.
const LIMIT_WAIT: Duration = Duration::from_secs(120);
/// How long a call waits for a leader that does not answer.
const LEADER_WAIT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct WaitingCall {
    pub id: CallId,
    pub request: CallRequest,
    pub arrived: Instant,
    /// The price from which the call's reservation was last derived.
    pub price: Option<ModelPrice>,
}

/// The waiting calls of one owner, in order of arrival. It is never empty.
#[derive(Debug)]
pub(super) struct CallQueue {
    pub calls: VecDeque<WaitingCall>,
    pub ask_at: Instant,
    pub last_answer: Instant,
    /// When the leader last held a call for a paused agent. That time does not count as waiting.
    pub last_held: Instant,
    /// The limit that last made a call wait.
    pub obstacle: Option<CallRefusal>,
}

impl CallQueue {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            calls: VecDeque::new(),
            ask_at: now,
            last_answer: now,
            last_held: now,
            obstacle: None,
        }
    }

    /// When the first call stops waiting for the leader, and for a limit.
    pub(super) fn deadlines(&self) -> Option<(Instant, Instant)> {
        let arrived = self.calls.front()?.arrived;
        Some((
            arrived.max(self.last_answer) + LEADER_WAIT,
            arrived.max(self.last_held) + LIMIT_WAIT,
        ))
    }

    pub(super) fn pop_overdue(&mut self, now: Instant) -> Option<(WaitingCall, CallRefusal)> {
        let (for_leader, for_limit) = self.deadlines()?;
        let refusal = if for_leader <= now {
            CallRefusal {
                cause: RefusalCause::Unavailable,
                message: format!(
                    "the cluster's leader did not answer for {} s, so the limits on model calls could not be checked; try again later",
                    LEADER_WAIT.as_secs()
                ),
            }
        } else if for_limit <= now {
            self.obstacle.clone().unwrap_or_else(too_many_calls)
        } else {
            return None;
        };
        Some((self.calls.pop_front()?, refusal))
    }
}

pub(super) fn too_many_calls() -> CallRefusal {
    CallRefusal {
        cause: RefusalCause::RateLimited,
        message: "too many model calls are in progress; make fewer at the same time".to_owned(),
    }
}

#[derive(Debug, Default)]
pub(super) struct AdmissionQueues {
    pub by_owner: BTreeMap<Id, CallQueue>,
    /// Each owner's call for which the leader is being asked.
    pub asking: BTreeMap<Id, AskedCall>,
}

#[derive(Debug)]
pub(super) struct AskedCall {
    pub id: CallId,
    /// Whether the leader has heard of finished calls meanwhile, which its answer may ignore.
    pub is_outdated: bool,
}

impl AdmissionQueues {
    pub(super) fn remove_meter(&mut self, owner: Id, meter: Id) {
        self.retain(owner, |call| call.meter != meter);
    }

    pub(super) fn remove_call(&mut self, owner: Id, meter: Id, number: u64) {
        self.retain(owner, |call| call != CallId { meter, number });
    }

    fn retain(&mut self, owner: Id, is_kept: impl Fn(CallId) -> bool) {
        if let Some(queue) = self.by_owner.get_mut(&owner) {
            queue.calls.retain(|call| is_kept(call.id));
            if queue.calls.is_empty() {
                self.by_owner.remove(&owner);
            }
        }
    }

    /// Wakes the calls that wait for reservations. Owners can share a limit, so it wakes all.
    pub(super) fn on_reservations_released(&mut self, now: Instant) {
        for queue in self.by_owner.values_mut() {
            let cause = queue.obstacle.as_ref().map(|it| it.cause);
            if cause == Some(RefusalCause::BudgetReserved) {
                queue.ask_at = queue.ask_at.min(now);
            }
        }
        for asked in self.asking.values_mut() {
            asked.is_outdated = true;
        }
    }
}
