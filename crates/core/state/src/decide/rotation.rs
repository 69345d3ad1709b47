//! Advances a root certificate rotation. Each step is committed, so a new leader can resume it.

use prism_types::{NodeId, Reason, Rejection};

use super::draft::ChangeBuilder;
use crate::{Change, MemberRole, Reply, RootRecord, RotationRecord, Subject};

/// Most bytes of a root's certificate.
const ROOT_MAX: usize = 8 << 10;
/// Most earlier roots that are kept for clients: enough for a change every week. A handshake may try each.
const EARLIER_MAX: usize = 16;

fn conflict(message: impl Into<String>) -> Rejection {
    Rejection::new(Reason::Conflict, message.into())
}

pub(super) fn begin(
    d: &mut ChangeBuilder<'_>,
    old: &RootRecord,
    new: &RootRecord,
    again: bool,
) -> Result<Reply, Rejection> {
    if [old, new]
        .iter()
        .any(|r| r.certificate.is_empty() || r.certificate.len() > ROOT_MAX)
    {
        let message = format!("a root certificate must be 1 to {ROOT_MAX} bytes long");
        return Err(Rejection::new(Reason::Invalid, message));
    }
    let old = match d.state.rotation() {
        Some(r) if r.ended.is_none() && !again => {
            return Err(conflict(
                "a root certificate rotation is already in progress; check it with prismctl ca status",
            ));
        }
        // Everybody trusts the root from before that until it ends.
        Some(r) if r.ended.is_none() => r.old.clone(),
        Some(r) if r.new.pin != old.pin => {
            return Err(conflict(
                "this server does not have the cluster's current root certificate; try another server",
            ));
        }
        _ => old.clone(),
    };
    if old.pin == new.pin {
        return Err(conflict(
            "the new root certificate is the same as the old one",
        ));
    }
    let retired = d.state.rotation().into_iter();
    let retired = retired.flat_map(|last| last.retired(d.now));
    let mut earlier: Vec<_> = retired.map(|(root, at)| (root.clone(), at)).collect();
    earlier.drain(..earlier.len().saturating_sub(EARLIER_MAX));
    let rotation = RotationRecord {
        old,
        new: new.clone(),
        started: d.now,
        moved: std::collections::BTreeSet::new(),
        ended: None,
        earlier,
    };
    d.changes.push(Change::Rotation(Box::new(rotation)));
    let message = "root certificate rotation started".to_owned();
    d.event("ca.rotation_started", Subject::Cluster, None, message);
    Ok(Reply::Ok)
}

/// Members have shown certificates of the root with this pin. One that is gone, or another rotation, changes nothing.
pub(super) fn moved(d: &mut ChangeBuilder<'_>, pin: &[u8; 32], members: &[NodeId]) -> Reply {
    let Some(rotation) = d.state.rotating().filter(|r| r.new.pin == *pin) else {
        return Reply::Ok;
    };
    let new = members
        .iter()
        .filter(|id| d.state.member(**id).is_some() && !rotation.moved.contains(*id));
    let mut next = rotation.clone();
    next.moved.extend(new);
    if next.moved.len() > rotation.moved.len() {
        d.changes.push(Change::Rotation(Box::new(next)));
    }
    Reply::Ok
}

pub(super) fn end(d: &mut ChangeBuilder<'_>, force: bool) -> Result<Reply, Rejection> {
    let Some(rotation) = d.state.rotating() else {
        return Err(Rejection::new(
            Reason::WrongState,
            "no root certificate rotation is in progress",
        ));
    };
    let late = d.now >= rotation.latest();
    let waiting: Vec<_> = d.state.waiting_for_root(rotation).collect();
    let names = |all: &[&crate::MemberRecord]| {
        let some: Vec<&str> = all.iter().take(10).map(|m| m.name.as_str()).collect();
        some.join(", ")
    };
    if !waiting.is_empty() && !force && !late {
        return Err(conflict(format!(
            "{} members have no certificate from the new root yet: {}",
            waiting.len(),
            names(&waiting)
        )));
    }
    let servers = waiting.iter().filter(|m| m.role == MemberRole::Server);
    let servers: Vec<_> = servers.copied().collect();
    if !servers.is_empty() && !late {
        return Err(conflict(format!(
            "these servers have no certificate from the new root yet: {}; nothing was changed: start them, or remove them with prismctl peer rm",
            names(&servers)
        )));
    }
    let next = RotationRecord {
        ended: Some(d.now),
        ..rotation.clone()
    };
    let message = match waiting.len() {
        0 => "root certificate rotation finished".to_owned(),
        n => format!(
            "root certificate rotation finished; {n} members must join again: {}",
            names(&waiting)
        ),
    };
    d.event("ca.rotation_ended", Subject::Cluster, None, message);
    d.changes.push(Change::Rotation(Box::new(next)));
    Ok(Reply::Ok)
}
