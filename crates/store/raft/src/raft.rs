//! Type configuration for openraft.

use std::sync::Arc;

use openraft::impls::{self, leader_id_adv};
use openraft::raft::responder::Responder;
use openraft::{BasicNode, OptionalSend, RaftTypeConfig, SnapshotPolicy};

use crate::command::{ApplyResponse, Proposal};
use crate::machine::StateMachine;

/// The openraft type configuration. Implemented by hand because openraft's macro cannot specify a responder.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Types;

impl RaftTypeConfig for Types {
    type D = Proposal;
    type R = ApplyResponse;
    type NodeId = u64;
    type Node = BasicNode;
    type Term = u64;
    type LeaderId = leader_id_adv::LeaderId<u64, u64>;
    type Vote = impls::Vote<Self::LeaderId>;
    type Membership = openraft::Membership<u64, BasicNode>;
    type MembershipEdit = openraft::ChangeMembers<u64, BasicNode>;
    type Payload = impls::EntryPayload<Proposal, Self::Membership>;
    type Entry = impls::Entry<Self::LeaderId, Self::Payload>;
    type Responder<T>
        = Reply<T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = impls::InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type AsyncRuntime = openraft_rt_tokio::TokioRuntime;
    type ErrorSource = impls::BoxedErrorSource;
}

pub(crate) type Raft = openraft::Raft<Types, StateMachine>;
#[doc(hidden)]
pub type LogId = openraft::alias::LogIdOf<Types>;
#[doc(hidden)]
pub type LeaderId = openraft::alias::LeaderIdOf<Types>;
#[doc(hidden)]
pub type Vote = openraft::alias::VoteOf<Types>;
#[doc(hidden)]
pub type Entry = <Types as RaftTypeConfig>::Entry;
#[doc(hidden)]
pub type Payload = <Types as RaftTypeConfig>::Payload;
pub(crate) type Membership = openraft::alias::StoredMembershipOf<Types>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<Types>;

/// Delivers a proposal's result directly from the state machine, without an intermediate task.
pub struct Reply<T>(Box<dyn FnOnce(T) + Send>);

impl<T> std::fmt::Debug for Reply<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reply").finish_non_exhaustive()
    }
}

impl<T> Reply<T> {
    pub(crate) fn new(callback: impl FnOnce(T) + Send + 'static) -> Self {
        Self(Box::new(callback))
    }
}

impl<T: OptionalSend + 'static> Responder<Types, T> for Reply<T> {
    fn on_complete(self, result: T) {
        (self.0)(result);
    }
}

/// Builds the openraft configuration. Timers start disabled: a single voter needs no heartbeats or
/// elections, so an idle store never wakes up. The `cluster` module enables them when other servers
/// join. `snapshot_loop` triggers snapshots, based on the log's size in bytes.
pub(crate) fn config(election_timeout_ms: u64) -> Arc<openraft::Config> {
    Arc::new(openraft::Config {
        cluster_name: "prism".to_owned(),
        heartbeat_interval: election_timeout_ms / 5,
        election_timeout_min: election_timeout_ms * 3 / 5,
        election_timeout_max: election_timeout_ms,
        enable_pre_vote: Some(true),
        // A server that lost entries, for example to a disk snapshot, gets them again. Otherwise it
        // would keep its vote and never store anything. `revert_guard` guards the time in between.
        allow_log_reversion: Some(true),
        // A leader that lost entries would reuse their IDs in its old term, and its followers would
        // take the new entries for the ones they have. An election compares the logs first.
        enable_leader_restore: Some(false),
        enable_tick: false,
        enable_elect: false,
        snapshot_policy: SnapshotPolicy::Never,
        // `snapshot_loop` purges the log.
        max_in_snapshot_log_to_keep: u64::MAX,
        api_channel_size: Some(1024),
        notification_channel_size: Some(1024),
        ..openraft::Config::default()
    })
}
