//! A command with its caller and idempotency key.

use std::sync::Arc;

use crate::{Command, Origin};

/// Makes a mutating request repeatable: the same key and digest get the same answer, and nothing happens twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdempotencyKey {
    /// The caller's key, set apart from those of others by the gateway; 1 to 200 bytes.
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
    /// Who asks, if somebody did through the API: kept as an audit event with what changes.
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
