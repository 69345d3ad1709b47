//! Agent names, and the validation of other names that programs choose.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use prism_types::{Name, Reason, Rejection};
use serde::{Deserialize, Deserializer, Serialize};

use crate::limits::{DEPTH_MAX, NAME_BYTES_MAX, TEXT_BYTES_MAX};

/// A string that records and indexes share.
pub type Text = Arc<str>;

/// An agent's name: `parent`, `parent/child` and so on. Each segment is a [`Name`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(transparent)]
pub struct AgentName(Text);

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

/// Validates the name of a step, key, topic or the like.
pub(crate) fn check_name(noun: &str, name: &str) -> Result<(), Rejection> {
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control) {
        return Ok(());
    }
    let shown = &name[..name.floor_char_boundary(60)];
    Err(Rejection::new(
        Reason::Invalid,
        format!(
            "invalid {noun} {shown:?}: use 1 to {NAME_BYTES_MAX} bytes without control characters"
        ),
    ))
}

pub(crate) fn check_text(noun: &str, text: &str) -> Result<(), Rejection> {
    match text.len() {
        ..=TEXT_BYTES_MAX => Ok(()),
        size => Err(Rejection::new(
            Reason::TooLarge,
            format!("the {noun} has {size} bytes; shorten it to {TEXT_BYTES_MAX}"),
        )),
    }
}

pub(crate) fn truncate(text: &str) -> Text {
    match text.len() {
        ..=TEXT_BYTES_MAX => text.into(),
        _ => format!(
            "{}...",
            &text[..text.floor_char_boundary(TEXT_BYTES_MAX - 3)]
        )
        .into(),
    }
}
