//! Consensus messages between servers.

use std::sync::Arc;

use crate::log::{Entry, Snapshot};

/// A Raft message.
#[derive(Clone, Debug)]
pub enum Msg {
    /// Requests a vote or pre-vote.
    Vote {
        /// The term of the election.
        term: u64,
        /// Whether this is a pre-vote, which does not change the voter's state.
        pre: bool,
        /// Whether the leader requested this election to transfer leadership.
        is_transfer: bool,
        /// Index and term of the candidate's last entry.
        last: (u64, u64),
    },
    /// The response to a vote request.
    Voted {
        /// The term of the election if granted, and otherwise the responder's term.
        term: u64,
        /// Copied from the request.
        pre: bool,
        /// Whether the vote was granted.
        granted: bool,
    },
    /// Replicates entries. Without entries, it is a heartbeat.
    Append {
        /// The leader's term.
        term: u64,
        /// Index and term of the entry that precedes `entries`.
        prev: (u64, u64),
        /// The entries to append.
        entries: Vec<Entry>,
        /// The leader's commit index.
        commit: u64,
        /// Sequence number of the heartbeat.
        probe: u64,
    },
    /// The response to [`Msg::Append`] and [`Msg::Install`].
    Appended {
        /// The responder's term.
        term: u64,
        /// Whether the follower's log contained the preceding entry.
        ok: bool,
        /// The last matching index on success, and otherwise the index after which to retry.
        upto: u64,
        /// Copied from the request.
        probe: u64,
    },
    /// Sends a snapshot to a follower that is too far behind for the log.
    Install {
        /// The leader's term.
        term: u64,
        /// The snapshot.
        snapshot: Arc<Snapshot>,
        /// Sequence number of the heartbeat.
        probe: u64,
    },
    /// Tells a follower to start an election immediately.
    TimeoutNow {
        /// The leader's term.
        term: u64,
    },
}
