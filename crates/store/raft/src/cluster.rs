//! Raft leadership and single-step membership changes. The Raft configuration records the voters;
//! the caller chooses them.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::metrics::RaftServerMetrics;
use openraft::raft::{ClientWriteResponse, ReadPolicy};
use openraft::{BasicNode, ChangeMembers, Instant, ServerState};
use parking_lot::Mutex;
use prism_store::{BoxFuture, Leadership, StoreError};
use prism_types::Fence;
use tokio::sync::watch;

use crate::RaftStore;
use crate::peers::{Progress, RaftStatus, Server};
use crate::raft::{Raft, Types};
use crate::rebuild::RebuildProgress;

/// Timeout of a membership change. A change that times out may still take effect.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of a leadership transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);

/// After this long without contact, the leader is reported as unknown.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often to check for a silent leader.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The time of the last message from a leader.
#[derive(Debug)]
pub(crate) struct LeaderContact(Mutex<std::time::Instant>);

impl LeaderContact {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(std::time::Instant::now()))
    }

    pub(crate) fn touch(&self) {
        *self.0.lock() = std::time::Instant::now();
    }

    fn is_silent(&self) -> bool {
        let last = *self.0.lock();
        last.elapsed() > SILENCE_TIMEOUT
    }
}

fn status_from(metrics: &RaftServerMetrics<Types>) -> RaftStatus {
    let membership = metrics.membership_config.membership();
    // During joint consensus, report a server as a voter only if it is in both configurations.
    let configurations = membership.get_joint_config();
    // The leader also waits for the new configuration to commit. Until then the others could not
    // hold an election without it.
    let leading = metrics.state == ServerState::Leader;
    let committed_configs = metrics
        .committed_membership_config
        .membership()
        .get_joint_config();
    let is_committed = |number| !leading || committed_configs.iter().all(|c| c.contains(number));
    let servers = membership.nodes().map(|(number, node)| Server {
        number: *number,
        address: node.addr.clone(),
        voter: configurations.iter().all(|c| c.contains(number)) && is_committed(number),
    });
    let before = metrics.committed_membership_config.membership().nodes();
    let leaving = before.filter(|(number, _)| membership.get_node(number).is_none());
    let leaving = leaving.map(|(number, node)| Server {
        number: *number,
        address: node.addr.clone(),
        voter: false,
    });
    let committed = metrics.committed_membership_config == metrics.membership_config;
    RaftStatus {
        term: metrics.vote.leader_id.term,
        leader: metrics.current_leader,
        leading,
        servers: servers.collect(),
        leaving: leaving.collect(),
        settled: committed && configurations.len() == 1,
    }
}

/// Whether this server is the only one in the configuration. A joining server has none at first.
pub(crate) fn is_only_server(raft: &Raft, me: u64) -> bool {
    let current = status_from(&raft.server_metrics().borrow_watched());
    matches!(current.servers.as_slice(), [only] if only.number == me)
}

/// Publishes the cluster's status, and enables Raft's timers unless this server is a lone leader.
/// The caller must run the returned future.
pub(crate) fn watch_status(
    raft: &Raft,
    leader_contact: Arc<LeaderContact>,
    rebuild: Arc<RebuildProgress>,
) -> (
    watch::Receiver<RaftStatus>,
    impl Future<Output = ()> + Send + 'static,
) {
    let raft = raft.clone();
    let mut metrics = raft.server_metrics();
    let first = status_from(&metrics.borrow_watched());
    let (sender, receiver) = watch::channel(first);
    let follow = async move {
        let mut has_timers = None;
        loop {
            let mut current = status_from(&metrics.borrow_watched());
            if !current.leading && leader_contact.is_silent() {
                current.leader = None;
            }
            // The last remaining server still needs timers to elect itself.
            let needs_timers = current.with_leaving().count() > 1 || !current.leading;
            // An old membership in the log of a server that is rebuilt may make it the only voter.
            let may_elect = needs_timers && !rebuild.is_active();
            // Each call wakes Raft's core, and a follower's metrics change with every append.
            if has_timers.replace((needs_timers, may_elect)) != Some((needs_timers, may_elect)) {
                raft.runtime_config().tick(needs_timers);
                raft.runtime_config().elect(may_elect);
            }
            sender.send_if_modified(|published| {
                let changed = *published != current;
                *published = current;
                changed
            });
            // A silent leader causes no metrics update, so poll for it. A lone leader need not.
            let interval = if needs_timers {
                POLL_INTERVAL
            } else {
                Duration::MAX
            };
            if let Ok(Err(_)) = tokio::time::timeout(interval, metrics.changed()).await {
                return;
            }
        }
    };
    (receiver, follow)
}

/// Wraps a leadership so that it also ends when Raft reports that this server no longer leads. A
/// partitioned server would never see a higher fence.
pub(crate) fn end_on_step_down(
    granted: Leadership,
    mut status: watch::Receiver<RaftStatus>,
) -> Leadership {
    let fence = granted.fence;
    let (sender, latest) = watch::channel(fence.0);
    let mut granted = granted;
    prism_spawn::task(async move {
        tokio::select! {
            () = granted.lost() => {}
            // An error means that the store was dropped, which also ends the leadership.
            _ = status.wait_for(|s| !s.leading) => {}
            () = sender.closed() => {}
        }
        // All receivers may have been dropped.
        let _ = sender.send(fence.0 + 1);
    });
    Leadership::new(fence, latest)
}

/// Confirms that `fence` is still the leader's at some point after this call. With several servers,
/// this relies on the leader lease (Ongaro's thesis, section 6.4.1) or on a quorum's responses.
pub(crate) async fn confirm(store: &RaftStore, fence: Fence) -> Result<(), StoreError> {
    store.table.check_running()?;
    if !is_only_server(&store.raft, store.server) {
        let result = store.raft.ensure_linearizable(ReadPolicy::LeaseRead).await;
        result.map_err(|why| StoreError::NotLeader {
            leader: match why.forward_to_leader().and_then(|to| to.leader_id) {
                Some(id) => format!("the leader is server {id}"),
                None => "a majority did not confirm its leadership".to_owned(),
            },
        })?;
    }
    let latest = store.current_status();
    if latest.fence != fence || !latest.leader {
        return Err(StoreError::NotLeader {
            leader: "a new leadership term has started".to_owned(),
        });
    }
    Ok(())
}

type WriteResult = Result<ClientWriteResponse<Types>, RaftError<Types, ClientWriteError<Types>>>;

async fn await_membership_change(
    change: impl Future<Output = WriteResult>,
) -> Result<(), StoreError> {
    match tokio::time::timeout(MEMBERSHIP_TIMEOUT, change).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to)))) => {
            Err(StoreError::NotLeader {
                leader: format!("the leader is {:?}", to.leader_id),
            })
        }
        Ok(Err(other)) => Err(StoreError::Unanswered(other.to_string())),
        Err(_) => Err(StoreError::Unanswered(
            "the membership change timed out".to_owned(),
        )),
    }
}

impl RaftStore {
    /// Adds a server as a learner, which receives the log but does not vote.
    ///
    /// # Errors
    /// Fails if this server is not the leader or the change times out.
    pub fn add(&self, number: u64, address: &str) -> BoxFuture<'_, Result<(), StoreError>> {
        let node = BasicNode::new(address);
        Box::pin(await_membership_change(
            self.raft.add_learner(number, node, false),
        ))
    }

    /// Promotes a learner to voter.
    ///
    /// # Errors
    /// Fails like [`RaftStore::add`].
    pub fn promote(&self, number: u64) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(self.change(ChangeMembers::AddVoterIds(BTreeSet::from([number]))))
    }

    /// Removes a server, first from the voters and then from the configuration.
    ///
    /// # Errors
    /// Fails like [`RaftStore::add`].
    pub fn remove(&self, number: u64) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let removed = BTreeSet::from([number]);
            let metrics = self.raft.server_metrics().borrow_watched().clone();
            let mut voters = metrics.membership_config.membership().voter_ids();
            if voters.any(|v| v == number) {
                self.change(ChangeMembers::RemoveVoters(removed.clone()))
                    .await?;
            }
            let is_target = |s: &Server| s.number == number;
            if status_from(&self.raft.server_metrics().borrow_watched())
                .servers
                .iter()
                .any(is_target)
            {
                self.change(ChangeMembers::RemoveNodes(removed)).await?;
            }
            Ok(())
        })
    }

    /// Updates a server's address.
    ///
    /// # Errors
    /// Fails like [`RaftStore::add`].
    pub fn readdress(&self, number: u64, address: &str) -> BoxFuture<'_, Result<(), StoreError>> {
        let nodes = BTreeMap::from([(number, BasicNode::new(address))]);
        Box::pin(self.change(ChangeMembers::SetNodes(nodes)))
    }

    async fn change(&self, change: ChangeMembers<u64, BasicNode>) -> Result<(), StoreError> {
        let change = self.raft.change_membership(change, false);
        await_membership_change(change).await
    }

    /// The replication progress of every other server. Empty unless this server is the leader.
    pub fn progress(&self) -> Vec<Progress> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let last = metrics.last_log_index.unwrap_or_default();
        let heartbeats = metrics.heartbeat.unwrap_or_default();
        let ago = |number: &u64| heartbeats.get(number)?.as_ref().map(|at| at.elapsed());
        let others = metrics.replication.into_iter().flatten();
        others
            .filter(|(number, _)| *number != self.server)
            .map(|(number, matched)| Progress {
                last_contact: ago(&number),
                number,
                matched_index: matched.as_ref().map_or(0, |id| id.index),
                behind: matched.map(|id| last.saturating_sub(id.index)),
            })
            .collect()
    }

    /// Completes any membership change in progress. Otherwise the remaining servers would need the
    /// vote of the one that is leaving.
    async fn settle(&self) {
        let mut status = self.raft_status();
        if status.borrow().settled {
            return;
        }
        // An empty change turns a joint configuration into a uniform one.
        let no_op = ChangeMembers::AddVoterIds(BTreeSet::new());
        let settled = async {
            // Rejected while the joint configuration is uncommitted. The original caller then finishes the change.
            let _ = self.change(no_op).await;
            // An error means that the store was dropped.
            let _result = status.wait_for(|s| s.settled || !s.leading).await;
        };
        if tokio::time::timeout(TRANSFER_TIMEOUT, settled)
            .await
            .is_err()
        {
            tracing::warn!(
                "a membership change is still in progress; the next leader will finish it"
            );
        }
    }

    /// If this server is the leader, transfers leadership to the most up-to-date reachable voter
    /// and waits briefly for the result.
    pub fn hand_over(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if !self.raft.is_leader() {
                return;
            }
            self.settle().await;
            let voters = self.raft_status().borrow().servers.clone();
            let is_voter = |n: u64| voters.iter().any(|s| s.voter && s.number == n);
            let best = self
                .progress()
                .into_iter()
                .filter(|p| is_voter(p.number) && p.behind.is_some())
                .filter(|p| p.last_contact.is_some_and(|ago| ago < SILENCE_TIMEOUT))
                .min_by_key(|p| {
                    (
                        p.last_contact.is_none_or(|ago| ago > SILENCE_TIMEOUT / 4),
                        p.behind,
                    )
                });
            if let Some(best) = best {
                self.hand_over_to(best.number).await;
            }
        })
    }

    /// Transfers leadership to the given voter and waits briefly for the result.
    pub fn hand_over_to(&self, number: u64) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Err(why) = self.raft.trigger().transfer_leader(number).await {
                tracing::warn!(%why, "leadership transfer failed");
                return;
            }
            let mut status = self.raft_status();
            // The successor may need this server's vote, so stepping down is not enough.
            let transferred = status.wait_for(|s| !s.leading && s.leader.is_some());
            if tokio::time::timeout(TRANSFER_TIMEOUT, transferred)
                .await
                .is_err()
            {
                tracing::warn!("leadership transfer timed out; an election will follow");
            }
        })
    }
}
