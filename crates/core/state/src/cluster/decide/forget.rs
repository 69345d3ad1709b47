//! Removes workers that stay offline or are replaced by a node with the same name. They are not added to the deny list,
//! which would grow without bound; without a member record they get no session or certificate.

use prism_types::{LEASE, Millis, NodeId, NodeState, Reason, Rejection, TimeMs};

use super::node;
use crate::decide::draft::ChangeBuilder;
use crate::{ClusterChange, InstanceRecord, MemberRecord, MemberRole, Reply, State, Subject};

/// How long a server that was removed while it had work stays in the node list.
const REMOVED_SERVER_TTL: Millis = Millis(600_000);
/// Maximum number of nodes that one command removes.
const BATCH_MAX: usize = 500;

impl State {
    /// Returns the workers that have been offline for longer than `after`, and the nodes of removed
    /// servers. Skips nodes with a stopped sandbox's files, workload data or a persistent volume, and
    /// those on which an app may have a database.
    pub fn prunable_nodes(
        &self,
        after: Option<Millis>,
        now: TimeMs,
    ) -> impl Iterator<Item = NodeId> {
        let workers = self.members().filter(|m| m.role == MemberRole::Worker);
        // A sandbox that was lost with its node keeps its files until they expire.
        let workers = workers.filter(move |m| {
            self.instances_kept(m.id)
                .all(|id| self.sandbox(id).is_none())
        });
        let workers = workers.filter_map(move |m| Some((m.id, after?)));
        let servers = self.removed_servers().map(|s| (s.id, REMOVED_SERVER_TTL));
        workers.chain(servers).filter_map(move |(id, limit)| {
            let is_due = self.offline_since(id)?.after(limit) <= now;
            (is_due && !self.holds_user_data(id)).then_some(id)
        })
    }

    /// Whether a node has data that its removal would abandon, so that only a person may remove it.
    pub fn holds_user_data(&self, id: NodeId) -> bool {
        self.has_stopped_sandbox(id)
            || self.has_workload_data(id)
            || self.protected_on(id).next().is_some()
    }

    fn has_workload_data(&self, id: NodeId) -> bool {
        self.workloads_with_data_on(id).next().is_some()
            || self
                .protected_on(id)
                .any(InstanceRecord::has_known_database)
            || !crate::impact::last_image_copies(self, &[id].into()).is_empty()
            || self
                .volumes_on(id)
                .any(|it| (it.is_available() || it.is_rolled_back()) && it.owner().is_none())
    }

    fn offline_since(&self, id: NodeId) -> Option<TimeMs> {
        match self.nodes.get(&id) {
            Some(node) => (node.record.state == NodeState::Offline).then_some(node.record.since),
            // The member joined but never registered as a node.
            None => Some(self.members.get(&id)?.joined.after(LEASE)),
        }
    }

    /// Whether a node holds the files of a stopped sandbox that can be restarted.
    pub fn has_stopped_sandbox(&self, id: NodeId) -> bool {
        let mut kept = self.instances_kept(id).filter_map(|id| self.sandbox(id));
        kept.any(InstanceRecord::awaits_restart)
    }
}

pub(crate) fn prune_offline_nodes(
    d: &mut ChangeBuilder<'_>,
    after: Option<Millis>,
) -> Result<Reply, Rejection> {
    let state = d.state;
    for id in state.prunable_nodes(after, d.now).take(BATCH_MAX) {
        forget(d, id, "it was offline for too long")?;
    }
    Ok(Reply::Ok)
}

/// Removes an offline worker so that a joining node can take its name. Otherwise, the rejection
/// explains how to free the name.
pub(crate) fn release_name(
    d: &mut ChangeBuilder<'_>,
    other: &MemberRecord,
) -> Result<(), Rejection> {
    let MemberRecord { id, name, .. } = other;
    let is_offline = d.state.offline_since(*id).is_some_and(|at| at <= d.now);
    let remedy = match other.role {
        MemberRole::Server => {
            format!("if it replaces that server, run: prismctl peer rm {name}")
        }
        MemberRole::Worker if !is_offline => "try again when that node is OFFLINE".to_owned(),
        MemberRole::Worker if d.state.has_stopped_sandbox(*id) => {
            format!("remove that node and its stopped sandboxes: prismctl node rm {name}")
        }
        MemberRole::Worker if d.state.has_workload_data(*id) => {
            format!("remove that node and abandon its workload data: prismctl node rm {name}")
        }
        MemberRole::Worker => return forget(d, *id, "another node joined with the same name"),
    };
    let why = format!(
        "the name {name} belongs to node {id}; start this one with another --name, or {remedy}"
    );
    Err(Rejection::new(Reason::Conflict, why))
}

fn forget(d: &mut ChangeBuilder<'_>, id: NodeId, why: &str) -> Result<(), Rejection> {
    if d.state.nodes.contains_key(&id) {
        node::remove(d, id)?;
    }
    if let Some(member) = d.state.members.get(&id) {
        let message = format!("worker {} was removed: {why}", member.name);
        d.event("member.removed", Subject::Node(id), None, message);
        d.push(ClusterChange::MemberRemoved(id));
    }
    Ok(())
}
