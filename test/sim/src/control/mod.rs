//! Hosts the leader's production steps ([`prism_control::steps`]) on the simulated clock, store
//! and network. The daemon's tasks, channels and state lock become queues and timers here.

mod agents;
mod clients;
mod confirmation;
mod connection;
mod cooling;
mod delivery;
mod handshake;
mod host;
mod leadership;
mod planted;
mod reports;
mod round;

use std::collections::BTreeMap;

use prism_agents::Caller;
use prism_control::steps::{RoundRunner, SessionTable};
use prism_state::{Proposal, State};
use prism_types::{Fence, NodeId, TimeMs};

use crate::invariants::cold_records_are_unchanged::ResidentTwin;
use confirmation::Unconfirmed;
use connection::Connection;
pub use connection::SimLink;
use round::PendingRound;

/// The recipient of a proposal's result.
#[derive(Clone, Debug)]
pub enum Origin {
    /// A client, with the numbers of its request and attempt.
    Client(u32, (u64, u32)),
    /// A worker's connection.
    Connection(u64),
    /// An agent's program, behind a connection.
    Agent(u64, Caller),
    /// The result is discarded.
    Nobody,
}

#[derive(Debug)]
struct Request {
    proposal: Proposal,
    origin: Origin,
}

impl AsRef<Proposal> for Request {
    fn as_ref(&self) -> &Proposal {
        &self.proposal
    }
}

/// The state that a server holds while it is the leader.
#[derive(Debug)]
pub struct Control {
    /// The fence attached to the leader's writes.
    pub fence: Fence,
    /// Includes uncommitted changes while [`Control::is_committing`].
    pub state: State,
    /// Present in the runs that cool records early. It has only committed changes.
    resident_twin: Option<ResidentTwin>,
    /// The open sessions.
    pub sessions: SessionTable<SimLink>,
    /// All workers' connections, including those in a handshake.
    connections: BTreeMap<u64, Connection>,
    /// The newest connection on which each node has greeted this leader.
    newest_connections: BTreeMap<NodeId, u64>,
    runner: RoundRunner,
    queue: Vec<Request>,
    committing: Option<PendingRound>,
    /// The number of the latest commit.
    ticket: u64,
    /// Whether a round is scheduled, or will be after the current commit.
    is_round_scheduled: bool,
    /// The simulation time of the pending wake-up. Other wake-up timers are obsolete.
    wake_at: Option<u64>,
    upgrades_format: bool,
    /// The replays of agents' runs, by agent and fence.
    replays: BTreeMap<(prism_agents::AgentId, u64), prism_agents::ReplayTracker>,
    wall_start: u64,
    monotonic_start: u64,
    /// The store's revision after the latest commit.
    revision: u64,
    /// Responses that wait for a majority, each with the number of its Raft probe.
    unconfirmed: Vec<(u64, Unconfirmed)>,
}

impl Control {
    /// Whether a round is being committed. The state is locked meanwhile.
    pub fn is_committing(&self) -> bool {
        self.committing.is_some()
    }

    /// The time for decisions and leases. It starts at the wall clock and never jumps.
    pub fn time(&self, monotonic: u64) -> TimeMs {
        TimeMs(self.wall_start + monotonic.saturating_sub(self.monotonic_start))
    }
}
