//! Node leases: when to check them, which have expired, and which may be renewed.

use prism_state::State;
use prism_types::{Millis, NodeId, NodeState, Reason, Rejection, TimeMs};

const CHECK_INTERVAL: Millis = Millis(1_000);
/// A gap this long between checks means that the leader was stopped or waited for a slow disk.
pub const STALL: Millis = Millis(3_000);

/// Whether to check the leases now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseCheck {
    /// The last check was recent.
    NotDue,
    /// The leader stalled for this long, so heartbeats may be waiting to be read.
    Postponed(Millis),
    /// Propose the states that [`late_nodes`] returns.
    Due,
}

#[derive(Debug)]
#[doc(hidden)]
pub struct LeaseTimer {
    checked: TimeMs,
    was_postponed: bool,
}

impl LeaseTimer {
    #[doc(hidden)]
    pub fn new(steady: TimeMs) -> Self {
        Self {
            checked: steady,
            was_postponed: false,
        }
    }

    pub(super) fn due(&self) -> TimeMs {
        self.checked.after(CHECK_INTERVAL)
    }

    #[doc(hidden)]
    pub fn poll(&mut self, steady: TimeMs) -> LeaseCheck {
        if steady < self.due() {
            return LeaseCheck::NotDue;
        }
        let gap = steady.since(self.checked);
        self.checked = steady;
        self.was_postponed = gap >= STALL && !self.was_postponed;
        match self.was_postponed {
            true => LeaseCheck::Postponed(gap),
            false => LeaseCheck::Due,
        }
    }
}

/// The nodes that have been silent for too long, with their new states.
pub fn late_nodes(
    state: &State,
    lease: Millis,
    silence: impl Fn(NodeId) -> Millis,
) -> Vec<(NodeId, NodeState)> {
    let mut late = Vec::new();
    for node in state.nodes() {
        let record = node.record();
        let new_state = match silence(record.id).0 {
            silent if silent < lease.0 * 2 / 5 => continue,
            silent if silent < state.offline_after(record.id, lease).0 => NodeState::Suspect,
            _ => NodeState::Offline,
        };
        if record.state < new_state {
            late.push((record.id, new_state));
        }
    }
    late
}

/// A node may have renewed its lease while the proposal to mark it offline was queued.
pub(super) fn require_expired(
    state: &State,
    node: NodeId,
    lease: Millis,
    silence: Millis,
) -> Result<(), Rejection> {
    if silence >= state.offline_after(node, lease) {
        return Ok(());
    }
    let ms = silence.0;
    let why = format!("node {node} was last seen {ms} ms ago, so it is not marked offline");
    Err(Rejection::new(Reason::WrongState, why))
}

/// The response to a heartbeat from a node that is not marked healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeartbeatEffect {
    /// Propose [`NodeState::Healthy`].
    MarkHealthy,
    /// The node's work was rescheduled. A new handshake tells it what to stop.
    EndSession,
}

/// Decides how a heartbeat affects the node's state.
pub fn heartbeat_effect(state: &State, node: NodeId) -> Option<HeartbeatEffect> {
    match state.node(node)?.record().state {
        NodeState::Healthy => None,
        NodeState::Suspect => Some(HeartbeatEffect::MarkHealthy),
        NodeState::Offline => Some(HeartbeatEffect::EndSession),
    }
}

/// Whether a node may extend the lease on work that must not run twice.
///
/// The order makes a renewal safe. First the host records the contact, which prevents
/// [`NodeState::Offline`] for a whole lease. Then it calls this on the committed state. Last, it
/// confirms that it still leads.
pub fn may_renew(state: &State, node: NodeId) -> bool {
    state
        .node(node)
        .is_some_and(|n| n.record().state != NodeState::Offline)
}
