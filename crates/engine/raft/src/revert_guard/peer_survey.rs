//! Asks the other voters where their logs end.
//!
//! The question is a pre-vote for an empty log. It changes nothing, and every released version
//! refuses it with the ID of its last entry.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::{BoxFuture, Shared, join_all};
use openraft::raft::VoteRequest;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::exchange::{RaftRequest, RaftResponse};
use crate::network::Network;
use crate::peers::{RaftStatus, Server};
use crate::raft::{LogId, Types, Vote};

/// A voter that does not answer within this time counts as down.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

type NewestEntry = Shared<BoxFuture<'static, Option<LogId>>>;

pub(super) struct PeerSurvey {
    status: OnceLock<watch::Receiver<RaftStatus>>,
    /// A survey that waits for a dead voter outlasts its vote, so the next election reuses it.
    latest: Mutex<Option<(Instant, NewestEntry)>>,
    lifetime: Duration,
}

prism_types::opaque_debug!(PeerSurvey);

/// No candidate has an empty log, because a voter holds the entry that made it one.
pub(super) fn is_question(request: &VoteRequest<Types>) -> bool {
    request.last_log_id.is_none()
}

impl PeerSurvey {
    pub(super) fn new(election_timeout_ms: u64) -> Self {
        Self {
            status: OnceLock::new(),
            latest: Mutex::default(),
            lifetime: ANSWER_TIMEOUT + 4 * Duration::from_millis(election_timeout_ms),
        }
    }

    pub(super) fn watch_voters(&self, status: watch::Receiver<RaftStatus>) {
        self.status.get_or_init(|| status);
    }

    /// The newest entry of the other voters that answer.
    pub(super) fn newest_entry(&self, network: &Network) -> NewestEntry {
        let mut latest = self.latest.lock();
        latest.take_if(|(started, _)| started.elapsed() > self.lifetime);
        let (_, newest) = latest.get_or_insert_with(|| (Instant::now(), self.start(network)));
        newest.clone()
    }

    fn start(&self, network: &Network) -> NewestEntry {
        let servers = self.status.get().map(|it| it.borrow().servers.clone());
        let voters = servers
            .into_iter()
            .flatten()
            .filter(|it| it.voter && it.number != network.me);
        let answers = join_all(voters.map(|voter| ask(network.clone(), voter)));
        let survey = prism_spawn::task(async move { answers.await.into_iter().max().flatten() });
        survey.map(Result::unwrap_or_default).boxed().shared()
    }
}

async fn ask(network: Network, voter: Server) -> Option<LogId> {
    let question = RaftRequest::PreVote(VoteRequest::new(Vote::new(0, network.me), None));
    let client = network.client(voter.number, voter.address);
    match tokio::time::timeout(ANSWER_TIMEOUT, client.send(&question)).await {
        Ok(Ok(RaftResponse::Vote(response))) => response.last_log_id,
        _ => None,
    }
}
