//! Recovers from the loss of quorum or of a whole cluster.

use prism_types::{NodeId, Reason, Rejection};

use crate::decide::draft::ChangeBuilder;
use crate::{ClusterChange, MemberRole, Reply, ServerRecord, Subject};

/// Removes all servers except `id`. Certificates that they signed stay valid, because workers use
/// them. The servers cannot rejoin, and their peer numbers are never reused.
pub(crate) fn as_sole_server(d: &mut ChangeBuilder<'_>, id: NodeId) -> Result<Reply, Rejection> {
    let survivor = d.state.servers.get(&id).filter(|s| !s.gone);
    let Some(survivor) = survivor else {
        return Err(Rejection::new(
            Reason::NotFound,
            format!("there is no server {id} in this state"),
        ));
    };
    let number = survivor.number;
    let state = d.state;
    for server in state.servers.values().filter(|s| s.id != id && !s.gone) {
        d.push(ClusterChange::Server(ServerRecord {
            gone: true,
            ..server.clone()
        }));
        let name = state.members.get(&server.id).map(|m| m.name.to_string());
        let name = name.unwrap_or_else(|| server.id.to_string());
        let message = format!(
            "server {name} was removed when the cluster was recovered from server {number}"
        );
        d.event("member.removed", Subject::Node(server.id), None, message);
    }
    let servers = state
        .members
        .values()
        .filter(|m| m.role == MemberRole::Server && m.id != id);
    for member in servers {
        d.push(ClusterChange::MemberRemoved(member.id));
    }
    if !d.changes.is_empty() {
        let message = format!("cluster recovered with server {number} as its only server");
        d.event("cluster.recovered", Subject::Cluster, None, message);
    }
    Ok(Reply::Ok)
}
