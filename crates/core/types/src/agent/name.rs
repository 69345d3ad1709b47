//! Agent names.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize};

use super::DEPTH_MAX;
use crate::{Name, Reason, Rejection};

/// An agent's name: `parent`, `parent/child` and so on. Each segment is a [`Name`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(transparent)]
pub struct AgentName(Arc<str>);

impl AgentName {
    /// The full name.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The parent's name, for a sub-agent.
    pub fn parent(&self) -> Option<Self> {
        self.0
            .rsplit_once('/')
            .map(|(parent, _)| Self(parent.into()))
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
        for segment in text.split('/') {
            segment
                .parse::<Name>()
                .map_err(|error| Rejection::new(Reason::Invalid, error.to_string()))?;
        }
        Ok(Self(text.into()))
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
