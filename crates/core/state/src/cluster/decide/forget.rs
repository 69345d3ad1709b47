//! Removes workers that stay offline or are replaced by a node with the same name. They are not added to the deny list,
//! which would grow without bound; without a member record they get no session or certificate.

use prism_types::{LEASE, Millis, NodeId, NodeState, Reason, Rejection, TimeMs};

use super::node;
use crate::decide::draft::ChangeBuilder;
use crate::{ClusterChange, InstanceRecord, MemberRecord, MemberRole, Reply, State, Subject};

/// How long the node of a server that was taken out with work on it is still listed.
const OF_REMOVED_SERVER: Millis = Millis(600_000);
/// Most that one command forgets.
const AT_ONCE: usize = 500;

impl State {
    /// Workers that are away for longer than `after`, and nodes of servers that were taken out; not those with the files of a stopped sandbox
    /// or the data of a workload, or with a persistent volume.
    pub fn long_gone(&self, after: Option<Millis>, now: TimeMs) -> impl Iterator<Item = NodeId> {
        let workers = self.members().filter(|m| m.role == MemberRole::Worker);
        // A sandbox that was lost with its node keeps its files until they expire.
        let workers = workers.filter(move |m| {
            self.instances_kept(m.id)
                .all(|id| self.sandbox(id).is_none())
        });
        let workers = workers.filter_map(move |m| Some((m.id, after?)));
        let servers = self.removed_servers().map(|s| (s.id, OF_REMOVED_SERVER));
        workers.chain(servers).filter_map(move |(id, limit)| {
            let is_due = self.away_since(id)?.after(limit) <= now;
            (is_due && !self.has_parked(id) && !self.has_workload_data(id)).then_some(id)
        })
    }

    fn has_workload_data(&self, id: NodeId) -> bool {
        self.workloads_with_data_on(id).next().is_some()
            || self
                .volumes_on(id)
                .any(|it| it.is_available() && it.owner().is_none())
    }

    fn away_since(&self, id: NodeId) -> Option<TimeMs> {
        match self.nodes.get(&id) {
            Some(node) => (node.record.state == NodeState::Offline).then_some(node.record.since),
            // It has joined, and never come for work.
            None => Some(self.members.get(&id)?.joined.after(LEASE)),
        }
    }

    /// Whether a node has the files of a sandbox that is to be started again.
    pub fn has_parked(&self, id: NodeId) -> bool {
        let mut kept = self.instances_kept(id).filter_map(|id| self.sandbox(id));
        kept.any(InstanceRecord::awaits_restart)
    }
}

pub(crate) fn long_gone(
    d: &mut ChangeBuilder<'_>,
    after: Option<Millis>,
) -> Result<Reply, Rejection> {
    let state = d.state;
    for id in state.long_gone(after, d.now).take(AT_ONCE) {
        forget(d, id, "it was offline for too long")?;
    }
    Ok(Reply::Ok)
}

/// Frees the name of a worker that is away for a machine that joins, or says what does.
pub(crate) fn give_way(d: &mut ChangeBuilder<'_>, other: &MemberRecord) -> Result<(), Rejection> {
    let MemberRecord { id, name, .. } = other;
    let is_away = d.state.away_since(*id).is_some_and(|at| at <= d.now);
    let way = match other.role {
        MemberRole::Server => {
            format!("if it replaces that server, run: prismctl peer rm {name}")
        }
        MemberRole::Worker if !is_away => "try again when that node is OFFLINE".to_owned(),
        MemberRole::Worker if d.state.has_parked(*id) => {
            format!("remove that node and its stopped sandboxes: prismctl node rm {name}")
        }
        MemberRole::Worker if d.state.has_workload_data(*id) => {
            format!("remove that node and abandon its workload data: prismctl node rm {name}")
        }
        MemberRole::Worker => return forget(d, *id, "another node joined with the same name"),
    };
    let why = format!(
        "the name {name} belongs to node {id}; start this one with another --name, or {way}"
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
