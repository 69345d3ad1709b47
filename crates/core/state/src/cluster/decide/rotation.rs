//! Advances a root certificate rotation. Each step is committed, so a new leader can resume it.

use prism_types::{NodeId, Reason, Rejection};

use crate::decide::draft::ChangeBuilder;
use crate::{ClusterChange, MemberRole, Reply, RootRecord, RotationRecord, Subject};

/// Maximum size of a root certificate, in bytes.
const ROOT_BYTES_MAX: usize = 8 << 10;
/// Maximum number of retired roots retained for clients: enough for weekly rotations. A handshake may try each one.
const RETIRED_ROOTS_MAX: usize = 16;

fn conflict(message: impl Into<String>) -> Rejection {
    Rejection::new(Reason::Conflict, message.into())
}

pub(crate) fn start(
    d: &mut ChangeBuilder<'_>,
    old: &RootRecord,
    new: &RootRecord,
    restart: bool,
) -> Result<Reply, Rejection> {
    if [old, new]
        .iter()
        .any(|r| r.certificate.is_empty() || r.certificate.len() > ROOT_BYTES_MAX)
    {
        let message = format!("a root certificate must be 1 to {ROOT_BYTES_MAX} bytes long");
        return Err(Rejection::new(Reason::Invalid, message));
    }
    let old = match d.state.rotation() {
        Some(r) if r.ended.is_none() && !restart => {
            return Err(conflict(
                "a root certificate rotation is already in progress; check it with prismctl ca status",
            ));
        }
        // All members still trust the old root of the unfinished rotation.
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
    earlier.drain(..earlier.len().saturating_sub(RETIRED_ROOTS_MAX));
    let rotation = RotationRecord {
        old,
        new: new.clone(),
        started: d.now,
        moved: std::collections::BTreeSet::new(),
        ended: None,
        earlier,
    };
    d.push(ClusterChange::Rotation(Box::new(rotation)));
    let message = "root certificate rotation started".to_owned();
    d.event("ca.rotation_started", Subject::Cluster, None, message);
    Ok(Reply::Ok)
}

/// Records the members that have presented a certificate from the root with this pin. Ignores
/// removed members and other rotations.
pub(crate) fn record_rotated_members(
    d: &mut ChangeBuilder<'_>,
    pin: &[u8; 32],
    members: &[NodeId],
) -> Reply {
    let Some(rotation) = d.state.active_rotation().filter(|r| r.new.pin == *pin) else {
        return Reply::Ok;
    };
    let new = members
        .iter()
        .filter(|id| d.state.member(**id).is_some() && !rotation.moved.contains(*id));
    let mut next = rotation.clone();
    next.moved.extend(new);
    if next.moved.len() > rotation.moved.len() {
        d.push(ClusterChange::Rotation(Box::new(next)));
    }
    Reply::Ok
}

pub(crate) fn finish(d: &mut ChangeBuilder<'_>, force: bool) -> Result<Reply, Rejection> {
    let Some(rotation) = d.state.active_rotation() else {
        return Err(Rejection::new(
            Reason::WrongState,
            "no root certificate rotation is in progress",
        ));
    };
    let past_deadline = d.now >= rotation.deadline();
    let waiting: Vec<_> = d.state.waiting_for_root(rotation).collect();
    let names = |all: &[&crate::MemberRecord]| {
        let listed: Vec<&str> = all.iter().take(10).map(|m| m.name.as_str()).collect();
        listed.join(", ")
    };
    if !waiting.is_empty() && !force && !past_deadline {
        return Err(conflict(format!(
            "{} members have no certificate from the new root yet: {}",
            waiting.len(),
            names(&waiting)
        )));
    }
    let servers = waiting.iter().filter(|m| m.role == MemberRole::Server);
    let servers: Vec<_> = servers.copied().collect();
    if !servers.is_empty() && !past_deadline {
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
    d.push(ClusterChange::Rotation(Box::new(next)));
    Ok(Reply::Ok)
}
