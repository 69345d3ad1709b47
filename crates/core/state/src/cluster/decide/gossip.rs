//! Handles gossip keys, server liveness events and removal of dead servers. Gossip is only a hint, so the proposer must
//! check it against consensus first.

use prism_types::{NodeId, Reason, Rejection};

use super::join;
use crate::decide::draft::ChangeBuilder;
use crate::{ClusterChange, GossipRecord, Reply, ServerLiveness, Subject};

/// Maximum number of keys, matching the gossip keyring.
const KEYS_MAX: usize = 8;
/// Maximum size of the encrypted keys, in bytes.
const ENCRYPTED_BYTES_MAX: usize = 1024;
/// Maximum length of the reason for removing a server, in bytes.
const REASON_BYTES_MAX: usize = 400;

/// Replaces the gossip keys, provided that the new record follows the current revision.
pub(crate) fn set_keys(d: &mut ChangeBuilder<'_>, new: &GossipRecord) -> Result<Reply, Rejection> {
    let invalid = |message: &str| Rejection::new(Reason::Invalid, message.to_owned());
    let mut ids = new.keys.clone();
    ids.sort_unstable();
    ids.dedup();
    if ids.is_empty() || ids.len() != new.keys.len() || ids.len() > KEYS_MAX {
        return Err(invalid("expected 1 to 8 distinct gossip keys"));
    }
    if new.sealed.is_empty() || new.sealed.len() > ENCRYPTED_BYTES_MAX {
        return Err(invalid(
            "encrypted gossip keys must be 1 to 1024 bytes long",
        ));
    }
    let current = d.state.gossip.as_ref().map_or(0, |g| g.revision);
    if new.revision != current + 1 {
        return Err(Rejection::retryable(
            Reason::Conflict,
            "another request changed the gossip keys at the same time; nothing was changed: check the keys, then try again",
        ));
    }
    let message = format!(
        "gossip now has {} keys and encrypts with {}",
        new.keys.len(),
        new.keys.first().map(key_text).unwrap_or_default()
    );
    d.event("gossip.keys", Subject::Cluster, None, message);
    d.push(ClusterChange::Gossip(new.clone()));
    Ok(Reply::Ok)
}

fn key_text(id: &[u8; 4]) -> String {
    hex::encode(id)
}

/// Emits an event for a server's gossip state.
pub(crate) fn record_server_state(
    d: &mut ChangeBuilder<'_>,
    id: NodeId,
    liveness: ServerLiveness,
) -> Result<Reply, Rejection> {
    require_server(d, id)?;
    let name = d.state.members.get(&id).map(|m| m.name.to_string());
    let name = name.unwrap_or_else(|| id.to_string());
    let (kind, description) = match liveness {
        ServerLiveness::Suspect => (
            "server.suspect",
            "is not responding to probes from other servers",
        ),
        ServerLiveness::Failed => ("server.failed", "is unreachable"),
        ServerLiveness::Left => ("server.left", "was stopped"),
        ServerLiveness::Recovered => ("server.back", "is reachable again"),
    };
    let message = format!("server {name} {description}");
    d.event(kind, Subject::Node(id), None, message);
    Ok(Reply::Ok)
}

fn require_server(d: &ChangeBuilder<'_>, id: NodeId) -> Result<(), Rejection> {
    if d.state.servers.get(&id).is_none_or(|s| s.gone) {
        let message = format!("there is no server {id}");
        return Err(Rejection::new(Reason::NotFound, message));
    }
    Ok(())
}

/// Removes a server that has been unreachable for too long.
pub(crate) fn retire(
    d: &mut ChangeBuilder<'_>,
    id: NodeId,
    reason: &str,
) -> Result<Reply, Rejection> {
    require_server(d, id)?;
    if reason.is_empty() || reason.len() > REASON_BYTES_MAX {
        let message =
            format!("the reason for removing a server must be 1 to {REASON_BYTES_MAX} bytes long");
        return Err(Rejection::new(Reason::Invalid, message));
    }
    let reply = join::remove_member(d, id)?;
    d.event("server.retired", Subject::Node(id), None, reason.to_owned());
    Ok(reply)
}
