//! The names of a caller's contexts, and the IDs of its tasks.
//!
//! A context is the agent `TYPE/a2a:CALLER:CONTEXT`, and a task's ID is `CONTEXT.KEY`. The caller's
//! part always comes from the token, so no ID can name another caller's agent.

use std::fmt::Write as _;

use prism_agents::{AgentName, AgentRecord, Digest};
use prism_types::Name;

use crate::handler::api_error::{ApiError, ApiResult};

/// Bytes in an escaped context. With the longest caller, it fits in an agent's key.
const CONTEXT_BYTES_MAX: usize = 160;
const KEY_BYTES_MAX: usize = 256;

/// A context's ID, escaped so that it is part of a valid key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ContextId(String);

impl ContextId {
    pub fn new(text: &str) -> Option<Self> {
        let mut escaped = String::new();
        for byte in text.bytes().take(CONTEXT_BYTES_MAX + 1) {
            match byte.is_ascii_alphanumeric() || b"-_.".contains(&byte) {
                true => escaped.push(byte.into()),
                false => write!(escaped, "~{byte:02x}").ok()?,
            }
        }
        let fits = (1..=CONTEXT_BYTES_MAX).contains(&escaped.len());
        fits.then_some(Self(escaped))
    }

    /// The context of a request that names none. A repeated request must find the same one.
    pub fn derived(key: &str) -> Self {
        let digest = Digest::of(format!("context {key}").as_bytes());
        Self(format!(
            "{:032x}",
            u128::from_be_bytes(digest.0.as_chunks().0[0])
        ))
    }

    /// Accepts only the text that [`Self::new`] produces, so that a task has one ID.
    fn from_escaped(escaped: &str) -> Option<Self> {
        Self::new(&unescape(escaped)?).filter(|it| it.0 == escaped)
    }

    /// The ID as the caller gave it.
    pub fn text(&self) -> String {
        unescape(&self.0).unwrap_or_default()
    }
}

fn unescape(escaped: &str) -> Option<String> {
    let mut parts = escaped.split('~');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (hex, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(hex, 16).ok()?);
        bytes.extend(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}

pub(super) fn parse_context(text: &str) -> ApiResult<ContextId> {
    ContextId::new(text).ok_or_else(|| {
        let message = format!(
            "a context must have 1 to {CONTEXT_BYTES_MAX} bytes, where each byte other than a letter, a digit, `-`, `_` and `.` counts as 3"
        );
        ApiError::invalid(message).detail("field", "context")
    })
}

/// The digest of a request's key. `scope` keeps an answer's key apart from those of tasks.
pub(super) fn key_digest(scope: &str, key: &str) -> ApiResult<u64> {
    if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
        let message = format!(
            "key must have 1 to {KEY_BYTES_MAX} bytes, not {}",
            key.len()
        );
        return Err(ApiError::invalid(message).detail("field", "key"));
    }
    Ok(Digest::of(format!("{scope} {key}").as_bytes()).short())
}

/// Identifies a task among those of one caller and type.
#[derive(Clone, Debug)]
pub(crate) struct TaskAddress {
    pub context: ContextId,
    pub key: u64,
}

impl TaskAddress {
    pub fn parse(text: &str) -> Option<Self> {
        let (context, key) = text.rsplit_once('.')?;
        let address = Self {
            context: ContextId::from_escaped(context)?,
            key: u64::from_str_radix(key, 16).ok()?,
        };
        (address.id() == text).then_some(address)
    }

    pub fn id(&self) -> String {
        format!("{}.{:016x}", self.context.0, self.key)
    }
}

/// The start of the names of one caller's agents.
#[derive(Clone, Debug)]
pub(crate) struct ContextPrefix(String);

impl ContextPrefix {
    /// `caller` must have no colon, or one caller's prefix could start with another's.
    pub fn new(of: &Name, caller: &str) -> Self {
        Self(format!("{of}/a2a:{caller}:"))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn agent(&self, context: &ContextId) -> ApiResult<AgentName> {
        Ok(format!("{}{}", self.0, context.0).parse::<AgentName>()?)
    }

    /// The context that an agent serves. Its sub-agents serve none.
    pub fn context_of(&self, agent: &AgentRecord) -> Option<ContextId> {
        ContextId::from_escaped(agent.name.as_str().strip_prefix(self.0.as_str())?)
    }
}
