//! Loading, restoring, clock steps and namespace removal for nodes, members and the whole cluster.

use std::sync::Arc;

use prism_types::{Name, NodeNo, Reason, Rejection, TimeMs};

use super::codec::unpack_node;
use crate::area::{Area, AreaChange};
use crate::codec::{unpack, unpack_v1_or_v2};
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{
    Change, ClusterChange, CorruptRecord, Drain, DrainStage, HistoryRecord, MetaRecord, NodeRecord,
    Reply, RetentionRecord, State,
};

pub(crate) struct Cluster;

impl Cluster {
    pub const PREFIXES: &[Prefix] = &[
        Prefix::backed_up("meta"),
        Prefix::backed_up("nodes/"),
        Prefix::local("members/"),
        Prefix::local("servers/"),
        Prefix::local("denied/"),
        Prefix::local("rotation/"),
        Prefix::local("gossip"),
        Prefix::local("conditions/"),
        Prefix::backed_up("keys/"),
        Prefix::backed_up("retention"),
        Prefix::backed_up("removed/"),
        Prefix::backed_up("history"),
        Prefix::backed_up("events/").store_only(),
    ];
}

impl Area for Cluster {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        // The data format decides how the nodes are applied.
        let meta = records.iter().filter(|it| it.kind == "meta");
        for record in meta.chain(records.iter().filter(|it| it.kind != "meta")) {
            let change = match record.kind {
                "meta" => ClusterChange::Meta(record.decode(unpack_v1_or_v2)?),
                "nodes" => ClusterChange::Node(Arc::new(record.decode(unpack_node)?)),
                "members" => ClusterChange::Member(record.decode(unpack)?),
                "servers" => ClusterChange::Server(record.decode(unpack)?),
                "denied" => ClusterChange::Denied(record.decode(unpack)?),
                "rotation" => ClusterChange::Rotation(Box::new(record.decode(unpack_v1_or_v2)?)),
                "gossip" => ClusterChange::Gossip(record.decode(unpack)?),
                "conditions" => ClusterChange::Condition(Box::new(record.decode(unpack)?)),
                "keys" => ClusterChange::Key(record.rest.into(), record.decode(unpack)?),
                "retention" => ClusterChange::Retention(record.decode(unpack)?),
                "removed" => ClusterChange::Removed(record.decode(unpack)?),
                "history" => ClusterChange::History(record.decode(unpack)?),
                _ => return Err(record.unknown()),
            };
            change.apply(state);
        }
        Ok(())
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        out.extend(membership(state));
        let mut changes = Vec::new();
        if state.meta != MetaRecord::default() {
            changes.push(ClusterChange::Meta(state.meta.clone()));
        }
        if state.history != HistoryRecord::default() {
            changes.push(ClusterChange::History(state.history.clone()));
        }
        let nodes = state.nodes().map(|node| Arc::clone(&node.record));
        changes.extend(nodes.map(ClusterChange::Node));
        let rotation = state.rotation.clone().map(Box::new);
        changes.extend(rotation.map(ClusterChange::Rotation));
        changes.extend(state.gossip.clone().map(ClusterChange::Gossip));
        changes.extend(state.retention.map(ClusterChange::Retention));
        let conditions = state.conditions().cloned().map(Box::new);
        changes.extend(conditions.map(ClusterChange::Condition));
        let keys = state.keys.iter();
        changes.extend(keys.map(|(key, it)| ClusterChange::Key(Arc::clone(key), it.clone())));
        changes.extend(state.removed.values().cloned().map(ClusterChange::Removed));
        out.extend(changes.into_iter().map(Change::Cluster));
    }

    fn restore_conflicts(&self, state: &State, conflicts: &mut RestoreConflicts) {
        // The restoring server is itself a member once it listens for other nodes.
        if state.members.len() > 1 {
            let newest = state.members().max_by_key(|it| it.joined);
            let name = newest.map(|it| it.name.to_string());
            conflicts.add("member", state.members.len() - 1, name);
        }
    }

    fn restore(&self, builder: &mut RestoreBuilder, target: &State) -> Result<(), Rejection> {
        for key in target.keys.keys() {
            builder.discard(super::key::idempotency(key));
        }
        for key in target.conditions.keys() {
            builder.discard(super::key::condition(key));
        }
        let is_still_valid = |reply: &Reply| {
            matches!(reply, Reply::Ok | Reply::Retried { .. })
                || matches!(
                    reply,
                    Reply::JobCreated { .. }
                        | Reply::SandboxCreated { .. }
                        | Reply::WorkloadApplied { .. }
                        | Reply::ScheduleApplied { .. }
                        | Reply::StackApplied { .. }
                        | Reply::AppApplied { .. }
                        | Reply::Agent(_)
                )
        };
        let stale_keys = builder.state.keys.iter();
        let stale_keys = stale_keys.filter(|(_, record)| !is_still_valid(&record.reply));
        let stale_keys: Vec<Change> = stale_keys
            .map(|(key, _)| Change::Cluster(ClusterChange::KeyRemoved(key.clone())))
            .collect();
        builder.apply(stale_keys);
        let cluster = target.meta.cluster.ok_or_else(|| {
            let why = "this cluster has no id yet: try again";
            Rejection::retryable(Reason::Internal, why)
        })?;
        let meta = MetaRecord {
            cluster: Some(cluster),
            created: target.meta.created,
            ..builder.state.meta.clone()
        };
        builder.apply(vec![Change::Cluster(ClusterChange::Meta(meta))]);
        for node in target.nodes.values() {
            builder.add_node(&node.record);
        }
        builder.apply(membership(target).collect());
        let backup_retention = builder
            .state
            .retention
            .unwrap_or_else(|| RetentionRecord::initial(true, builder.now));
        builder.apply(vec![Change::Cluster(ClusterChange::Retention(
            RetentionRecord {
                rule: target
                    .retention
                    .unwrap_or_default()
                    .rule
                    .or(backup_retention.rule),
                restored: builder.now,
                ..backup_retention
            },
        ))]);
        Ok(())
    }

    fn step_clock(&self, d: &mut ChangeBuilder<'_>, step: ClockStep) {
        let (state, now) = (d.state, d.now);
        for node in state.nodes.values() {
            if let Some(drain) = node.record.drain.filter(|drain| {
                drain.phase == DrainStage::Waiting && step.shift(drain.since, now) != 0
            }) {
                let moved = |at: TimeMs| at.stepped(step.shift(drain.since, now));
                let drain = Drain {
                    since: moved(drain.since),
                    deadline: drain.deadline.map(moved),
                    ..drain
                };
                d.put_node(NodeRecord {
                    drain: Some(drain),
                    ..(*node.record).clone()
                });
            }
        }
    }

    fn check_namespace_unused(&self, _: &ChangeBuilder<'_>, _: &Name) -> Result<(), Rejection> {
        Ok(())
    }

    fn remove_namespace(&self, d: &mut ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        let state = d.state;
        let removed = state.index.cluster.removed.get(name).into_iter().flatten();
        d.changes
            .extend(removed.map(|(_, id)| Change::Cluster(ClusterChange::RemovedForgotten(*id))));
        for key in state.conditions.keys() {
            if key.namespace.as_ref() == Some(name) {
                d.push(ClusterChange::ConditionRemoved(key.clone()));
            }
        }
        let mut history = state.history.clone();
        if history.removed.remove(&Some(name.clone())).is_some() {
            d.push(ClusterChange::History(history));
        }
        Ok(())
    }
}

impl RestoreBuilder {
    /// Adds a node of the new cluster, which may have volumes of the backup.
    fn add_node(&mut self, node: &NodeRecord) {
        let mut draft = ChangeBuilder::new(&self.state, self.now);
        // Assign a new number, because restored results refer to the backup's node numbers.
        let mut record = NodeRecord {
            no: NodeNo(draft.meta.next_node),
            ..node.clone()
        };
        draft.meta.next_node = draft.meta.next_node.saturating_add(1);
        crate::volumes::decide::node_registered(&mut draft, &mut record);
        draft.put_node(record);
        let changes = draft.finish(Reply::Ok).changes;
        self.apply(changes);
    }
}

/// The members, servers and deny list, which a cluster keeps when it restores a backup.
fn membership(state: &State) -> impl Iterator<Item = Change> {
    let members = state.members.values().cloned().map(ClusterChange::Member);
    let servers = state.servers.values().cloned().map(ClusterChange::Server);
    let denied = state.denied.values().cloned().map(ClusterChange::Denied);
    members.chain(servers).chain(denied).map(Change::Cluster)
}
