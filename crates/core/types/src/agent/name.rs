//! Agent names.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize};

use super::{DEPTH_MAX, NAME_BYTES_MAX};
use crate::{Digest, Name, Reason, Rejection};

/// The characters of a key besides ASCII letters and digits.
const KEY_PUNCTUATION: &str = "-_.@+=:|~";

/// An agent's name: `parent`, `parent/child` and so on. Each segment is a [`Name`], except that
/// the second may be the key in `TYPE/KEY`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(transparent)]
pub struct AgentName(Arc<str>);

impl AgentName {
    /// The full name.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The name without its last segment: a sub-agent's parent, or the type of `TYPE/KEY`.
    pub fn parent(&self) -> Option<Self> {
        self.0
            .rsplit_once('/')
            .map(|(parent, _)| Self(parent.into()))
    }

    /// The first two segments, which are a type and a key if the namespace has that type.
    pub fn type_and_key(&self) -> Option<(Name, &str)> {
        let mut segments = self.0.split('/');
        Some((segments.next()?.parse().ok()?, segments.next()?))
    }

    /// This name in a form that workers without agent types can decode. Only for display.
    #[must_use]
    pub fn portable(&self) -> Self {
        let segments = self
            .0
            .split('/')
            .map(|segment| match segment.parse::<Name>() {
                Ok(_) => segment.to_owned(),
                Err(_) => format!("key-{:016x}", Digest::of(segment.as_bytes()).short()),
            });
        Self(Vec::from_iter(segments).join("/").into())
    }

    /// The name of a child. Fails at the depth limit.
    pub fn child(&self, name: &Name) -> Result<Self, Rejection> {
        format!("{self}/{name}").parse()
    }

    /// Whether this name is below `ancestor`.
    pub fn is_descendant_of(&self, ancestor: &Self) -> bool {
        self.0
            .strip_prefix(ancestor.as_str())
            .is_some_and(|rest| rest.starts_with('/'))
    }
}

impl From<Name> for AgentName {
    fn from(name: Name) -> Self {
        Self(name.as_str().into())
    }
}

impl FromStr for AgentName {
    type Err = Rejection;

    fn from_str(text: &str) -> Result<Self, Rejection> {
        let depth = text.split('/').count();
        if depth > DEPTH_MAX {
            return Err(Rejection::new(
                Reason::Invalid,
                format!("an agent name has at most {DEPTH_MAX} segments, but this one has {depth}"),
            ));
        }
        for (index, segment) in text.split('/').enumerate() {
            if index == 1 {
                check_key(segment)?;
                continue;
            }
            segment
                .parse::<Name>()
                .map_err(|error| Rejection::new(Reason::Invalid, error.to_string()))?;
        }
        Ok(Self(text.into()))
    }
}

/// Keys are never normalised, because that could give two users one agent.
fn check_key(key: &str) -> Result<(), Rejection> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || KEY_PUNCTUATION.contains(c);
    if key.len() <= NAME_BYTES_MAX && key.chars().all(is_allowed) && key.contains(|c| c != '.') {
        return Ok(());
    }
    let shown = &key[..key.floor_char_boundary(80)];
    let message = format!(
        "{shown:?} is not a key: expected 1 to {NAME_BYTES_MAX} characters of A-Z, a-z, 0-9 and {KEY_PUNCTUATION}, not only dots; encode other IDs as base64url"
    );
    Err(Rejection::new(Reason::Invalid, message))
}

impl std::borrow::Borrow<str> for AgentName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl<'de> Deserialize<'de> for AgentName {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        String::deserialize(from)?
            .parse()
            .map_err(serde::de::Error::custom)
    }
}

impl fmt::Display for AgentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}
