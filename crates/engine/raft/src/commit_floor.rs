//! Keeps a server that has lost entries from electing a leader that lacks them.
//!
//! Raft lets a server vote for any candidate whose log is as new as its own. A server that returns
//! from an old disk snapshot has forgotten entries that it acknowledged, so its vote could elect a
//! leader without them. Once it has heard from a leader, it therefore also requires that leader's
//! commit position. A candidate below that position could never win among intact servers, so the
//! rule prevents no valid election.

use std::sync::Arc;

use openraft::raft::VoteRequest;
use parking_lot::Mutex;

use crate::raft::{LogId, Types};

/// The newest entry that any leader has reported as committed since this process started.
#[derive(Clone, Debug, Default)]
pub(crate) struct CommitFloor(Arc<Mutex<Option<LogId>>>);

impl CommitFloor {
    pub(crate) fn raise(&self, committed: Option<LogId>) {
        let mut floor = self.0.lock();
        *floor = committed.max(*floor);
    }

    /// Whether the candidate, which may be this server, lacks a committed entry.
    pub(crate) fn excludes(&self, candidate: &VoteRequest<Types>) -> bool {
        candidate.last_log_id < *self.0.lock()
    }
}
