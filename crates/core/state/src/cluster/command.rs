//! Commands on nodes, members and the whole cluster.

use prism_types::{Id, InstanceId, Labels, Millis, Name, NodeId, NodeState, Rejection};

use super::decide::{
    data_format, drain, expire, forget, gossip, join, labels, node, recover, rotation,
};
use crate::access::audit::{AuditSubject, namespace_subject};
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::decide::{clock, tick};
use crate::jobs::decide::single;
use crate::{
    DenyTarget, Expiry, GossipRecord, Join, MemberRecord, Registration, RemovedRecord, Reply,
    Retention, RootRecord, ServerLiveness, State, Subject,
};

/// A command on nodes, members and the whole cluster.
#[derive(Clone, Debug)]
pub enum ClusterCommand {
    /// Sets the cluster ID, which cannot change afterwards.
    Init {
        /// The cluster.
        cluster: Id,
    },
    /// Registers a node with its capacity, and marks it `HEALTHY`.
    RegisterNode(Box<Registration>),
    /// Records a change of a node's lease. `OFFLINE` may only be proposed after the node has been
    /// silent for [`crate::State::offline_after`].
    SetNodeState {
        /// The node.
        id: NodeId,
        /// Its new state.
        state: NodeState,
    },
    /// Starts a new leader's term. The leader does not know which leases its predecessors granted,
    /// so work that they abandoned without the node's confirmation restarts only after all those
    /// leases have expired.
    TakeOver,
    /// Switches to [`crate::DataFormat::CURRENT`] permanently. The leader first checks that every server reads it.
    UpgradeFormat,
    /// Shifts deadlines after a wall-clock step or a suspend, so that their remaining time is
    /// preserved. Decided at the new time.
    StepClock {
        /// Size of the step in milliseconds; negative if the clock went back.
        by: i64,
    },
    /// Changes the labels that administrators set on a member.
    LabelNode {
        /// The node.
        id: NodeId,
        /// Labels to set.
        set: Labels,
        /// Keys of the labels to remove.
        remove: Vec<String>,
    },
    /// Removes the nodes that [`crate::State::prunable_nodes`] returns.
    PruneOfflineNodes {
        /// How long a worker may stay offline. `None` means indefinitely.
        after: Option<Millis>,
    },
    /// Cordons or uncordons a node.
    Cordon {
        /// The node.
        id: NodeId,
        /// Whether the node is closed to new work.
        on: bool,
    },
    /// Drains a node: closes it to new work, reschedules its queued tasks and gives running work time to finish.
    Drain {
        /// The node.
        id: NodeId,
        /// Time allowed for running work. `None` waits indefinitely.
        limit: Option<Millis>,
    },
    /// Removes an offline or empty node.
    RemoveNode {
        /// The node.
        id: NodeId,
    },
    /// Removes one batch of data that exceeds the retention policy. Repeat until it changes nothing.
    Expire(Expiry),
    /// Updates the given fields of the cluster's default retention policy.
    SetDefaultRetention(Retention),
    /// Replaces a namespace's retention policy.
    SetRetention {
        /// The namespace.
        name: Name,
        /// The new policy.
        rule: Retention,
    },
    /// Records when and why a snapshot of this sandbox was removed.
    RecordSnapshotRemoval(InstanceId, Box<RemovedRecord>),
    /// Advances time: queues due retries, and expires sandboxes and idempotency keys.
    Tick,
    /// Adds the first server as a member. Rejected once the cluster has other members.
    AddFirstServer {
        /// The server's member record.
        member: MemberRecord,
        /// The server's advertised address.
        address: String,
    },
    /// Changes a server's address.
    MoveServer {
        /// The server.
        id: NodeId,
        /// The new advertised address.
        address: String,
    },
    /// A node becomes a member.
    Join(Join),
    /// Removes a member and blocks it from reconnecting.
    RemoveMember {
        /// The node.
        id: NodeId,
    },
    /// Removes all servers but one, after a permanent loss of quorum.
    RecoverAlone {
        /// The surviving server.
        id: NodeId,
    },
    /// Adds a node or certificate to the deny list.
    Deny {
        /// The node or certificate.
        target: DenyTarget,
        /// Human-readable reason, 1 to 400 bytes.
        why: String,
    },
    /// Removes a node or certificate from the deny list.
    Allow {
        /// The node or certificate.
        target: DenyTarget,
    },
    /// Starts a rotation of the cluster's root certificate.
    Rotate {
        /// The current root.
        old: Box<RootRecord>,
        /// The new root. Its private key stays on the server that generated it.
        new: Box<RootRecord>,
        /// Whether this replaces a rotation in progress whose new root was lost.
        restart: bool,
    },
    /// Records the members that have presented a certificate from the new root.
    RecordRotatedMembers {
        /// Pin of the new root's public key.
        pin: [u8; 32],
        /// The members.
        members: Vec<NodeId>,
    },
    /// Finishes the rotation and stops trusting the old root.
    EndRotation {
        /// Whether to finish even if some workers have no new certificate yet.
        force: bool,
    },
    /// Replaces the gossip encryption keys. Rejected unless the record has the next revision.
    SetGossipKeys(GossipRecord),
    /// Records changes of conditions; see [`crate::ConditionTracker`].
    UpdateConditions {
        /// New and changed conditions.
        set: Vec<prism_types::Condition>,
        /// Conditions that have ended.
        clear: Vec<prism_types::ConditionKey>,
    },
    /// Records an event for a change in a server's gossip state.
    RecordServerState {
        /// The server.
        id: NodeId,
        /// The observed state.
        seen: ServerLiveness,
    },
    /// Automatically removes a server that has been unreachable for a long time.
    RetireServer {
        /// The server.
        id: NodeId,
        /// Human-readable reason, 1 to 400 bytes.
        why: String,
    },
}

impl AreaCommand for ClusterCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        match self {
            Self::Init { cluster } => node::init(d, *cluster),
            Self::RegisterNode(r) => node::register(d, r),
            Self::SetNodeState { id, state } => node::set_state(d, *id, *state),
            Self::TakeOver => {
                clock::bound_waits(d);
                crate::agents::decide::runs::restart_lease_waits(d);
                crate::workloads::decide::assign_missing_addresses(d);
                d.changes.extend(d.state.orphaned_owners());
                Ok(single::take_over(d))
            }
            Self::UpgradeFormat => Ok(data_format::upgrade(d)),
            Self::StepClock { by } => Ok(clock::step(d, *by)),
            Self::LabelNode { id, set, remove } => labels::change(d, *id, set, remove),
            Self::PruneOfflineNodes { after } => forget::prune_offline_nodes(d, *after),
            Self::Cordon { id, on } => node::cordon(d, *id, *on),
            Self::Drain { id, limit } => drain::start(d, *id, *limit),
            Self::RemoveNode { id } => node::remove(d, *id),
            Self::Expire(expiry) => Ok(expire::expire(d, expiry)),
            Self::SetDefaultRetention(rule) => Ok(expire::set_default(d, *rule)),
            Self::SetRetention { name, rule } => expire::set(d, name, *rule),
            Self::RecordSnapshotRemoval(sandbox, record) => {
                Ok(expire::record_snapshot_removal(d, *sandbox, record))
            }
            Self::Tick => Ok(tick::tick(d)),
            Self::AddFirstServer { member, address } => join::add_first_server(d, member, address),
            Self::MoveServer { id, address } => join::move_server(d, *id, address),
            Self::Join(join) => join::join(d, join),
            Self::RemoveMember { id } => join::remove_member(d, *id),
            Self::RecoverAlone { id } => recover::as_sole_server(d, *id),
            Self::Deny { target, why } => join::deny(d, *target, why),
            Self::Allow { target } => join::allow(d, *target),
            Self::Rotate { old, new, restart } => rotation::start(d, old, new, *restart),
            Self::RecordRotatedMembers { pin, members } => {
                Ok(rotation::record_rotated_members(d, pin, members))
            }
            Self::EndRotation { force } => rotation::finish(d, *force),
            Self::UpdateConditions { set, clear } => {
                Ok(super::decide::conditions::update(d, set, clear))
            }
            Self::SetGossipKeys(keys) => gossip::set_keys(d, keys),
            Self::RecordServerState { id, seen } => gossip::record_server_state(d, *id, *seen),
            Self::RetireServer { id, why } => gossip::retire(d, *id, why),
        }
    }

    fn audit_subject(&self, _: &State) -> AuditSubject {
        match self {
            Self::SetRetention { name, .. } => namespace_subject(name),
            Self::Deny { target, .. } | Self::Allow { target } => match target {
                DenyTarget::Node(id) => (Subject::Node(*id), None),
                DenyTarget::Certificate(_) => (Subject::Cluster, None),
            },
            Self::Cordon { id, .. }
            | Self::Drain { id, .. }
            | Self::LabelNode { id, .. }
            | Self::RemoveNode { id }
            | Self::RecordServerState { id, .. }
            | Self::RetireServer { id, .. }
            | Self::RemoveMember { id } => (Subject::Node(*id), None),
            Self::Init { .. }
            | Self::RegisterNode(..)
            | Self::SetNodeState { .. }
            | Self::TakeOver
            | Self::UpgradeFormat
            | Self::StepClock { .. }
            | Self::PruneOfflineNodes { .. }
            | Self::Expire(..)
            | Self::SetDefaultRetention(..)
            | Self::RecordSnapshotRemoval(..)
            | Self::Tick
            | Self::AddFirstServer { .. }
            | Self::MoveServer { .. }
            | Self::Join(..)
            | Self::RecoverAlone { .. }
            | Self::Rotate { .. }
            | Self::RecordRotatedMembers { .. }
            | Self::EndRotation { .. }
            | Self::UpdateConditions { .. }
            | Self::SetGossipKeys(..) => (Subject::Cluster, None),
        }
    }
}
