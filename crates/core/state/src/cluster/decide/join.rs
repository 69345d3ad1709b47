//! Manages join tokens, members and the deny list. A node presents its token over a connection pinned to the cluster
//! root. Its certificate is signed after the commit, so concurrent joins cannot exceed the token's use limit.

use prism_types::{Millis, NodeId, Reason, Rejection, TokenId};

use crate::decide::draft::ChangeBuilder;
use crate::{
    AccessChange, Change, ClusterChange, DeniedRecord, DenyTarget, Join, JoinTokenRecord,
    MemberRecord, MemberRole, Reply, ServerRecord, Subject,
};

/// Maximum number of join tokens.
const JOIN_TOKENS_MAX: usize = 1_000;
/// Maximum number of uses of a join token.
const USES_MAX: u32 = 10_000;
/// Maximum lifetime of a join token.
const LIFETIME_MAX: Millis = Millis(30 * 24 * 3_600_000);
/// Maximum number of address ranges per join token.
const RANGES_MAX: usize = 64;
pub(crate) const LABELS_MAX: usize = 64;
/// Maximum number of deny list entries.
const DENIED_MAX: usize = 100_000;
/// Longest address of a server, in bytes.
const ADDRESS_MAX: usize = 300;
/// Maximum length of the reason for a block, in bytes.
const REASON_BYTES_MAX: usize = 400;

fn invalid(message: impl Into<String>) -> Rejection {
    Rejection::new(Reason::Invalid, message.into())
}

fn forbidden(message: impl Into<String>) -> Rejection {
    Rejection::new(Reason::Forbidden, message.into())
}

pub(crate) fn create_token(
    d: &mut ChangeBuilder<'_>,
    new: &JoinTokenRecord,
) -> Result<Reply, Rejection> {
    if !(1..=USES_MAX).contains(&new.uses) {
        return Err(invalid(format!(
            "a join token can admit 1 to {USES_MAX} nodes, not {}",
            new.uses
        )));
    }
    if new.name.is_some() && new.uses != 1 {
        return Err(invalid(
            "a join token bound to a node name can be used only once",
        ));
    }
    if new.expires <= d.now || new.expires > d.now.after(LIFETIME_MAX) {
        return Err(invalid("a join token must expire within the next 30 days"));
    }
    if new.from.len() > RANGES_MAX || new.labels.len() > LABELS_MAX {
        return Err(invalid(format!(
            "a join token can have at most {RANGES_MAX} address ranges and {LABELS_MAX} labels"
        )));
    }
    if d.state.join_tokens.contains_key(&new.id) {
        return Err(Rejection::new(
            Reason::Conflict,
            "this join token already exists",
        ));
    }
    if d.state.join_tokens.len() >= JOIN_TOKENS_MAX {
        return Err(Rejection::new(
            Reason::Overloaded,
            format!(
                "the limit of {JOIN_TOKENS_MAX} join tokens has been reached; revoke some first"
            ),
        ));
    }
    d.push(AccessChange::JoinToken(JoinTokenRecord {
        created: d.now,
        ..new.clone()
    }));
    let message = format!("join token created: uses {}, role {}", new.uses, new.role);
    d.event("join_token.created", Subject::Token(new.id), None, message);
    Ok(Reply::TokenCreated { id: new.id })
}

pub(crate) fn revoke_token(d: &mut ChangeBuilder<'_>, id: TokenId) -> Result<Reply, Rejection> {
    if !d.state.join_tokens.contains_key(&id) {
        let message = format!("there is no join token {id}");
        return Err(Rejection::new(Reason::NotFound, message));
    }
    let message = format!("join token {id} revoked");
    d.event("join_token.revoked", Subject::Token(id), None, message);
    d.push(AccessChange::JoinTokenRemoved(id));
    Ok(Reply::Ok)
}

/// Adds the cluster's first server, which needs no join token.
pub(crate) fn add_first_server(
    d: &mut ChangeBuilder<'_>,
    founder: &MemberRecord,
    address: &str,
) -> Result<Reply, Rejection> {
    if let Some(existing) = d.state.members.get(&founder.id)
        && existing.key == founder.key
    {
        let is_taken = d
            .state
            .index
            .cluster
            .member_by_name
            .contains_key(&founder.name);
        if !is_taken {
            let name = founder.name.clone();
            d.push(ClusterChange::Member(MemberRecord {
                name,
                ..existing.clone()
            }));
        }
        set_server_address(d, founder.id, address)?;
        return Ok(Reply::Ok);
    }
    if !d.state.members.is_empty() {
        return Err(Rejection::new(
            Reason::Conflict,
            "this cluster already has members; join it with a token",
        ));
    }
    d.push(ClusterChange::Member(MemberRecord {
        token: None,
        joined: d.now,
        ..founder.clone()
    }));
    set_server_address(d, founder.id, address)?;
    Ok(Reply::Ok)
}

/// Records a server's address. A new server gets the next peer number.
fn set_server_address(
    d: &mut ChangeBuilder<'_>,
    id: NodeId,
    address: &str,
) -> Result<(), Rejection> {
    if address.is_empty() || address.len() > ADDRESS_MAX || !address.contains(':') {
        return Err(invalid(format!(
            "a server address must be HOST:PORT and at most {ADDRESS_MAX} bytes long"
        )));
    }
    let existing = d.state.servers.get(&id);
    if existing.is_some_and(|s| s.address == address && !s.gone) {
        return Ok(());
    }
    let taken = |s: &&ServerRecord| s.id != id && !s.gone && s.address == address;
    // Check only new servers: existing ones may swap addresses and report the change one at a time.
    if let (None, Some(other)) = (existing, d.state.servers.values().find(taken)) {
        let other = d
            .state
            .members
            .get(&other.id)
            .map_or(other.id.to_string(), |m| m.name.to_string());
        return Err(Rejection::new(
            Reason::Conflict,
            format!(
                "server {other} already uses {address}; set this server's address with --advertise, or if it replaces that server, run: prismctl peer rm {other}"
            ),
        ));
    }
    let last = d.state.servers.values().map(|s| s.number).max();
    let number = existing.map_or(last.unwrap_or_default() + 1, |s| s.number);
    d.push(ClusterChange::Server(ServerRecord {
        id,
        number,
        address: address.to_owned(),
        gone: false,
    }));
    Ok(())
}

pub(crate) fn move_server(
    d: &mut ChangeBuilder<'_>,
    id: NodeId,
    address: &str,
) -> Result<Reply, Rejection> {
    if d.state.servers.get(&id).is_none_or(|s| s.gone) {
        let message = format!("there is no server {id}");
        return Err(Rejection::new(Reason::NotFound, message));
    }
    set_server_address(d, id, address)?;
    if !d.changes.is_empty() {
        let message = format!("server address changed to {address}");
        d.event("server.moved", Subject::Node(id), None, message);
    }
    Ok(Reply::Ok)
}

pub(crate) fn join(d: &mut ChangeBuilder<'_>, join: &Join) -> Result<Reply, Rejection> {
    let token = validate_token(d, join)?;
    super::data_format::check_join(d.state, join)?;
    if let Some(denial) = d.state.denied.get(&DenyTarget::Node(join.node)) {
        return Err(forbidden(format!(
            "node {} is blocked: {}; unblock it with prismctl ca allow",
            join.node, denial.why
        )));
    }
    if d.state.servers.get(&join.node).is_some_and(|s| s.gone) {
        return Err(forbidden(format!(
            "server {} was removed from this cluster; start it with a new data directory to join as a new node, and keep the old one for its volumes",
            join.node
        )));
    }
    let existing = d.state.members.get(&join.node);
    if let Some(existing) = existing {
        check_same_node(existing, join)?;
        if existing.token == Some(token.id) && existing.name == join.name {
            // The node is retrying because it missed the response.
            if let Some(address) = &join.server {
                set_server_address(d, join.node, address)?;
            }
            return Ok(Reply::Ok);
        }
    }
    let taken = d.state.index.cluster.member_by_name.get(&join.name);
    let other = taken.filter(|other| **other != join.node);
    if let Some(other) = other.and_then(|id| d.state.members.get(id)) {
        super::forget::release_name(d, other)?;
    }
    if token.uses == 0 {
        return Err(Rejection::new(
            Reason::Unauthenticated,
            format!(
                "join token {} is used up; create another with prismctl server join-token --role {}",
                token.id, join.role
            ),
        ));
    }
    match (&join.server, join.role) {
        (Some(address), MemberRole::Server) => set_server_address(d, join.node, address)?,
        (None, MemberRole::Worker) => {}
        _ => {
            return Err(invalid(
                "a server must advertise an address, and a worker must not",
            ));
        }
    }
    d.push(AccessChange::JoinToken(JoinTokenRecord {
        uses: token.uses - 1,
        ..token.clone()
    }));
    let mut labels = existing
        .map(|existing| existing.labels.clone())
        .unwrap_or_default();
    labels.extend(token.labels.clone());
    d.push(ClusterChange::Member(MemberRecord {
        id: join.node,
        role: join.role,
        name: join.name.clone(),
        key: join.key,
        labels,
        token: Some(token.id),
        joined: d.now,
    }));
    let message = format!("{} {} joined from {}", join.role, join.name, join.address);
    d.event("member.joined", Subject::Node(join.node), None, message);
    Ok(Reply::Ok)
}

/// Returns the join token if it is valid for this request, without checking its remaining uses. A
/// wrong secret gives the same error as an unknown token, so errors do not reveal which tokens
/// exist.
fn validate_token<'a>(
    d: &ChangeBuilder<'a>,
    join: &Join,
) -> Result<&'a JoinTokenRecord, Rejection> {
    let token = d.state.join_tokens.get(&join.token);
    let Some(token) = token.filter(|token| token.hash == join.hash) else {
        return Err(Rejection::new(
            Reason::Unauthenticated,
            format!(
                "the join token is unknown, revoked or expired; create one with prismctl server join-token --role {}",
                join.role
            ),
        ));
    };
    if token.expires <= d.now {
        return Err(Rejection::new(
            Reason::Unauthenticated,
            format!(
                "join token {} has expired; create another with prismctl server join-token --role {}",
                token.id, join.role
            ),
        ));
    }
    if token.role != join.role {
        return Err(forbidden(format!(
            "this join token is for a {0}, but this node is a {1}: start it with --role={0}, or create a token with --role {1}",
            token.role, join.role
        )));
    }
    if let Some(name) = token.name.as_ref().filter(|name| **name != join.name) {
        return Err(forbidden(format!(
            "this join token is for node {name}, but this node is {}",
            join.name
        )));
    }
    let in_range = token.from.iter().any(|range| range.contains(join.address));
    if !token.from.is_empty() && !in_range {
        return Err(forbidden(format!(
            "this join token cannot be used from address {}",
            join.address
        )));
    }
    Ok(token)
}

/// Checks that a rejoining member has the same key and role.
fn check_same_node(existing: &MemberRecord, join: &Join) -> Result<(), Rejection> {
    if existing.key != join.key {
        return Err(Rejection::new(
            Reason::Conflict,
            format!(
                "node {} already joined with a different key; if this is a copy of its data directory, start with an empty one; if its key is lost, remove it with prismctl node rm first",
                join.node
            ),
        ));
    }
    if existing.role != join.role {
        return Err(Rejection::new(
            Reason::Conflict,
            format!(
                "node {} is a {}; remove it with prismctl node rm before it rejoins as a {}",
                join.node, existing.role, join.role
            ),
        ));
    }
    Ok(())
}

/// Removes a member permanently, so that it cannot rejoin.
pub(crate) fn remove_member(d: &mut ChangeBuilder<'_>, id: NodeId) -> Result<Reply, Rejection> {
    let Some(member) = d.state.members.get(&id) else {
        let message = format!("there is no member {id}");
        return Err(Rejection::new(Reason::NotFound, message));
    };
    if member.role == MemberRole::Server {
        let server = d.state.servers.get(&id).filter(|s| !s.gone);
        if d.state.servers().count() < 2 {
            return Err(Rejection::new(
                Reason::Conflict,
                "this is the only server in the cluster; add another before removing it",
            ));
        }
        d.changes.extend(server.map(|server| {
            Change::Cluster(ClusterChange::Server(ServerRecord {
                gone: true,
                ..server.clone()
            }))
        }));
    }
    let message = format!("{} {} removed", member.role, member.name);
    d.event("member.removed", Subject::Node(id), None, message);
    d.push(ClusterChange::MemberRemoved(id));
    if member.role == MemberRole::Server {
        // A node that still has work is removed after its lease expires and the work is rescheduled.
        if d.state.nodes.get(&id).is_some_and(crate::Node::is_idle) {
            super::node::remove(d, id)?;
        }
        // Do not deny the server, because other members still use certificates that it signed. Its
        // `gone` flag blocks the server itself.
        return Ok(Reply::Ok);
    }
    deny(d, DenyTarget::Node(id), "it was removed from the cluster")
}

pub(crate) fn deny(
    d: &mut ChangeBuilder<'_>,
    target: DenyTarget,
    reason: &str,
) -> Result<Reply, Rejection> {
    if reason.is_empty() || reason.len() > REASON_BYTES_MAX {
        return Err(invalid(format!(
            "the reason for blocking must be 1 to {REASON_BYTES_MAX} bytes long"
        )));
    }
    let already_denied = d.state.denied.contains_key(&target);
    if !already_denied && d.state.denied.len() >= DENIED_MAX {
        return Err(Rejection::new(
            Reason::Overloaded,
            format!(
                "the deny list is full ({DENIED_MAX} entries); rotate the root certificate with prismctl ca rotate"
            ),
        ));
    }
    if !already_denied {
        let subject = match target {
            DenyTarget::Node(id) => Subject::Node(id),
            DenyTarget::Certificate(_) => Subject::Cluster,
        };
        d.event(
            "member.denied",
            subject,
            None,
            format!("{target} is blocked: {reason}"),
        );
        d.push(ClusterChange::Denied(DeniedRecord {
            whom: target,
            why: reason.to_owned(),
            since: d.now,
        }));
    }
    Ok(Reply::Ok)
}

pub(crate) fn allow(d: &mut ChangeBuilder<'_>, target: DenyTarget) -> Result<Reply, Rejection> {
    if !d.state.denied.contains_key(&target) {
        let message = format!("{target} is not blocked");
        return Err(Rejection::new(Reason::NotFound, message));
    }
    let subject = match target {
        DenyTarget::Node(id) => Subject::Node(id),
        DenyTarget::Certificate(_) => Subject::Cluster,
    };
    d.event(
        "member.allowed",
        subject,
        None,
        format!("{target} is no longer blocked"),
    );
    d.push(ClusterChange::DeniedRemoved(target));
    Ok(Reply::Ok)
}
