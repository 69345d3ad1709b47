//! A command with its caller and idempotency key.

use std::sync::Arc;

use crate::{Command, Origin};

/// Makes a mutating request safe to retry: the same key and digest return the stored reply without
/// repeating the change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdempotencyKey {
    /// The caller's key, which the gateway scopes to that caller; 1 to 200 bytes.
    pub key: Arc<str>,
    /// SHA-256 of the request.
    pub request_digest: [u8; 32],
}

/// A command with the idempotency key it came with.
#[derive(Clone, Debug)]
pub struct Proposal {
    /// The command to apply.
    pub command: Command,
    /// The key, if the caller gave one.
    pub key: Option<IdempotencyKey>,
    /// The API caller, if any. Committed as an audit event together with the changes.
    pub origin: Option<Origin>,
}

impl From<Command> for Proposal {
    fn from(command: Command) -> Self {
        Self {
            command,
            key: None,
            origin: None,
        }
    }
}
