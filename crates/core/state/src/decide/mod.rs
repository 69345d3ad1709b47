//! Evaluates a command and returns changes, actions and a reply, or a rejection that changes nothing. Each area
//! decides its own commands. Only the control loop calls this.

pub(crate) mod clock;
pub(crate) mod draft;
pub(crate) mod restore;
mod restore_cold;
mod subject_names;
pub(crate) mod tick;

use std::sync::Arc;

use prism_types::{Millis, Reason, Rejection, TimeMs};

use crate::{
    Change, Changes, ClusterChange, Command, IdempotencyKey, KeyRecord, Origin, Proposal, Reply,
    State,
};
use draft::ChangeBuilder;

pub use restore::{BackupSource, RestoredRecords, check_empty as is_restorable, restore};
pub use restore_cold::ColdCommitter;

/// How long an idempotency key is retained.
pub const IDEMPOTENCY_KEY_TTL: Millis = Millis(24 * 3_600_000);
/// Maximum number of idempotency keys. Beyond it, the caller with the most keys loses its oldest.
pub const KEYS_MAX: usize = 100_000;
/// Longest idempotency key in bytes.
pub const KEY_LEN_MAX: usize = 200;

/// Evaluates a command against the state.
///
/// # Errors
/// Returns the rejection, in which case nothing changes.
pub fn decide(state: &State, command: &Command, now: TimeMs) -> Result<Changes, Rejection> {
    decide_for(state, command, None, now)
}

/// Like [`decide`], and adds an audit event to the changes if the command has an `origin`.
fn decide_for(
    state: &State,
    command: &Command,
    origin: Option<&Origin>,
    now: TimeMs,
) -> Result<Changes, Rejection> {
    let mut draft = ChangeBuilder::new(state, now);
    draft.caller_name = origin.map(Origin::actor_name);
    if let Some(crate::Actor::Token { id, name }) = origin.map(|origin| &origin.actor) {
        let (token, name) = (state.acting_token(*id, command), Arc::clone(name));
        let user = state.token(token).and_then(|token| token.user);
        draft.actor = Some(crate::OwnerRecord {
            token,
            name,
            user,
            agent: None,
        });
    }
    let decided = command.of_area().decide(&mut draft).and_then(|reply| {
        if let Some(origin) = origin {
            draft.audit(origin, command);
        }
        let mut decided = draft.finish(reply);
        state.warm_within_limit(&mut decided.changes)?;
        Ok(decided)
    });
    match state.cold_fault() {
        Some(fault) => Err(Rejection::new(Reason::Internal, fault.to_string())),
        None => decided,
    }
}

/// Evaluates a command with an optional idempotency key. A repeated request returns the stored
/// reply and changes nothing.
///
/// # Errors
/// Fails if the command is rejected or the key was used for a different request.
pub fn propose(state: &State, proposal: &Proposal, now: TimeMs) -> Result<Changes, Rejection> {
    let Some(key) = &proposal.key else {
        return decide_for(state, &proposal.command, proposal.origin.as_ref(), now);
    };
    if let Some(reply) = stored_reply(state, key, now)? {
        return Ok(Changes {
            changes: Vec::new(),
            actions: Vec::new(),
            reply,
        });
    }
    let origin = proposal.origin.as_ref();
    let mut decided = decide_for(state, &proposal.command, origin, now)?;
    if state.keys.len() >= KEYS_MAX
        && let Some(largest) = state
            .index
            .cluster
            .keys_by_caller
            .values()
            .max_by_key(|keys| keys.len())
        && let Some((_, oldest)) = largest.first()
    {
        decided
            .changes
            .push(Change::Cluster(ClusterChange::KeyRemoved(Arc::clone(
                oldest,
            ))));
    }
    let record = KeyRecord {
        digest: key.request_digest,
        reply: decided.reply.clone(),
        expires: now.after(IDEMPOTENCY_KEY_TTL),
    };
    decided.changes.push(Change::Cluster(ClusterChange::Key(
        Arc::clone(&key.key),
        record,
    )));
    Ok(decided)
}

/// Returns the stored reply if a request with this key was already applied.
///
/// # Errors
/// Fails if the key has an invalid length or was used for a different request.
pub fn stored_reply(
    state: &State,
    key: &IdempotencyKey,
    now: TimeMs,
) -> Result<Option<Reply>, Rejection> {
    if key.key.is_empty() || key.key.len() > KEY_LEN_MAX {
        return Err(Rejection::new(
            Reason::Invalid,
            format!("an idempotency key must be 1 to {KEY_LEN_MAX} bytes long"),
        ));
    }
    match state.keys.get(&key.key).filter(|k| k.expires > now) {
        None => Ok(None),
        Some(known) if known.digest == key.request_digest => Ok(Some(known.reply.clone())),
        Some(_) => Err(Rejection::new(
            Reason::KeyReused,
            "this idempotency key was already used for a different request; use a new key for a new request",
        )),
    }
}
