//! Keeps a server that has lost entries from electing a leader that lacks them.
//!
//! Raft lets a server vote for any candidate whose log is as new as its own. A server that returns
//! from an old disk snapshot has forgotten entries that it acknowledged, and nothing on its disk
//! shows that. Every server therefore asks more of a candidate, including itself:
//!
//! - The candidate needs the newest entry that any leader has reported as committed.
//! - Between its start and its first contact with an established leader, the server also requires
//!   a log as new as that of every voter that it can reach.
//!
//! A server that holds the lost entries and returns too late refuses the new leader's log, and its
//! snapshots.

mod commit_floor;
mod peer_survey;
mod term_starts;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use openraft::raft::AppendEntriesRequest;
use tokio::sync::watch;

use self::commit_floor::CommitFloor;
use self::peer_survey::PeerSurvey;
pub(crate) use self::term_starts::TermStarts;
use crate::Config;
use crate::log::Log;
use crate::messages::Candidacy;
use crate::network::Network;
use crate::peers::RaftStatus;
use crate::raft::{LogId, Types, Vote};
use crate::rebuild::RebuildProgress;

#[derive(Debug)]
pub(crate) struct RevertGuard {
    log: Log,
    floor: CommitFloor,
    survey: PeerSurvey,
    term_starts: Arc<TermStarts>,
    rebuild: Arc<RebuildProgress>,
    /// Whether the floor covers everything that was committed before this process started.
    is_floor_current: AtomicBool,
    /// Whether a leader has replaced an entry that this server has committed.
    has_diverged: AtomicBool,
}

impl RevertGuard {
    pub(crate) fn open(
        config: &Config,
        log: Log,
        term_starts: Arc<TermStarts>,
        rebuild: Arc<RebuildProgress>,
    ) -> Self {
        Self {
            log,
            floor: CommitFloor::open(&config.dir),
            survey: PeerSurvey::new(config.election_timeout_ms),
            term_starts,
            rebuild,
            is_floor_current: AtomicBool::new(false),
            has_diverged: AtomicBool::new(false),
        }
    }

    /// Call this before the first election.
    pub(crate) fn watch_voters(&self, status: watch::Receiver<RaftStatus>) {
        self.survey.watch_voters(status);
    }

    /// Learns from an append that this server has sent or received.
    pub(crate) fn observe(&self, append: &AppendEntriesRequest<Types>) {
        let Some(committed) = append.leader_commit else {
            return;
        };
        self.floor.raise(committed, self.log.last());
        // Until a leader has committed an entry of its own term, its position may be outdated.
        if committed.leader_id == append.vote.leader_id {
            self.is_floor_current.store(true, Relaxed);
        }
    }

    /// Empty appends to send ahead of a snapshot, so that the receiver can check its history.
    pub(crate) fn history_probes(&self, vote: Vote) -> Vec<AppendEntriesRequest<Types>> {
        // This server may have been deposed since, and must not speak for its successor.
        let is_own = |entry: &LogId| entry.leader_id <= vote.leader_id;
        let leader_commit = self.log.committed().filter(is_own);
        let starts = self.term_starts.list().into_iter().filter(is_own);
        Vec::from_iter(starts.map(|start| AppendEntriesRequest {
            vote,
            prev_log_id: Some(start),
            entries: Vec::new(),
            leader_commit,
        }))
    }

    /// The entry that the candidate lacks, if it must not be elected.
    pub(crate) async fn missing_entry(
        &self,
        candidate: &Candidacy,
        network: &Network,
    ) -> Option<LogId> {
        self.rebuild.explain_refusal(candidate.last_log_id);
        let mut required = self.floor.get().max(self.rebuild.required_entry());
        // A survey must not wait for the survey of the server that it asks.
        if !self.is_floor_current.load(Relaxed) && !peer_survey::is_question(candidate) {
            required = required.max(self.survey.newest_entry(network).await);
        }
        required.filter(|it| candidate.last_log_id < Some(*it))
    }

    /// The newest entry that this server holds or knows to be committed, for other servers' surveys.
    pub(crate) fn newest_entry(&self) -> Option<LogId> {
        self.floor.get().max(self.log.last())
    }

    /// Checks whether the leader has another entry in place of one that this server has applied.
    /// openraft skips entries below the commit position, so the two states would differ for good.
    pub(crate) fn check_history(&self, append: &AppendEntriesRequest<Types>) {
        // A deposed leader may hold anything, and openraft refuses it.
        let is_deposed = self
            .log
            .vote()
            .is_some_and(|it| it.leader_id > append.vote.leader_id);
        if is_deposed {
            return;
        }
        // A server that catches up from a snapshot never applies the first entries of its terms.
        if let Some(previous) = append.prev_log_id
            && Some(previous) <= append.leader_commit
        {
            self.term_starts.record(previous);
        }
        let Some(committed) = self.log.committed() else {
            return;
        };
        let sent = append.entries.iter().map(|entry| entry.log_id);
        let mut known = append
            .prev_log_id
            .into_iter()
            .chain(sent)
            .chain(append.leader_commit);
        if known.any(|it| it.index <= committed.index && it.leader_id > committed.leader_id)
            && !self.has_diverged.swap(true, Relaxed)
        {
            tracing::error!("{DIVERGED}");
        }
    }

    /// Why this server takes no entries, if its log holds the only copy of committed writes.
    pub(crate) fn divergence(&self) -> Option<&'static str> {
        self.has_diverged.load(Relaxed).then_some(DIVERGED)
    }
}

const DIVERGED: &str = "this server has acknowledged writes that the leader lacks, because another server returned from an old disk snapshot; recover the cluster from this server to keep them, or replace this server";
