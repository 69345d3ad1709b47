//! The Compose specification as data. One table drives validation, merging and output.

mod finish;
mod keys;
mod normalize;
mod service;

pub(crate) use finish::{finish, remove_extensions};
pub(crate) use keys::PROJECT;
pub(crate) use normalize::normalize;
pub(crate) use service::SERVICE;

use crate::ComposeNode;
use crate::budget::LoadState;
use crate::error::Result;

/// The type of a value, or a rule wrapped around a type.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ValueShape {
    Any,
    Text,
    Flag,
    Integer,
    /// An integer that is not negative.
    Count,
    Number,
    Size,
    Time,
    /// File permissions, printed in octal.
    Mode,
    /// One of the space-separated words.
    Choice(&'static str),
    List(&'static Self),
    /// A list in which an item replaces an earlier one with the same identity.
    Unique(fn(&ComposeNode) -> String, &'static Self),
    /// A mapping with arbitrary keys.
    Dict(&'static Self),
    /// A mapping whose keys are names of services or resources.
    Named(&'static Self),
    /// A mapping with fixed keys and `x-` extensions. Keys of one shape are space-separated.
    Record(&'static [(&'static str, Self)]),
    /// The first shape for a scalar, the second for a mapping.
    Either(&'static Self, &'static Self),
    /// The function converts short forms first.
    Short(
        fn(&mut ComposeNode, &mut LoadState) -> Result<()>,
        &'static Self,
    ),
    /// A string abbreviates a mapping with this one key.
    Wrapped(&'static str, &'static Self),
    /// The key must be present after merging.
    Required(&'static Self),
    Nullable(&'static Self),
    /// Zero, false, empty and null values stay in the model.
    Kept(&'static Self),
    /// A later file replaces the value instead of merging with it.
    Replaced(&'static Self),
}

impl ValueShape {
    /// Returns the rules from the outside in, and finally the type.
    pub fn layers(self) -> impl Iterator<Item = Self> {
        std::iter::successors(Some(self), |shape| match *shape {
            Self::Short(_, inner)
            | Self::Wrapped(_, inner)
            | Self::Required(inner)
            | Self::Nullable(inner)
            | Self::Kept(inner)
            | Self::Replaced(inner) => Some(*inner),
            _ => None,
        })
    }

    /// Returns the type that applies to `node`.
    pub fn resolve(self, node: &ComposeNode) -> Self {
        match self.layers().last().unwrap_or(self) {
            Self::Either(_, mapping) if node.as_map().is_some() => *mapping,
            Self::Either(scalar, _) => *scalar,
            shape => shape,
        }
    }

    fn fields(self) -> impl Iterator<Item = (&'static str, Self)> {
        let groups = match self {
            Self::Record(groups) => groups,
            _ => &[],
        };
        groups
            .iter()
            .flat_map(|(keys, shape)| keys.split(' ').map(|key| (key, *shape)))
    }

    /// Returns the shape of an entry of a resolved type, or `None` if the key is not allowed.
    pub fn entry(self, key: &str) -> Option<Self> {
        match self {
            Self::Dict(inner) | Self::Named(inner) => Some(*inner),
            Self::Record(_) if !key.starts_with("x-") => self
                .fields()
                .find(|field| field.0 == key)
                .map(|field| field.1),
            _ => Some(Self::Any),
        }
    }

    fn mismatch(self, node: &ComposeNode, path: &str) -> crate::ComposeError {
        let expected = match self {
            Self::Text => "a string",
            Self::Flag => "true or false",
            Self::Integer => "an integer",
            Self::Count => "an integer of at least 0",
            Self::Number => "a number of at least 0",
            Self::Size => "a size such as 512m",
            Self::Time => "a duration such as 1m30s",
            Self::Mode => "an octal mode such as 0440",
            Self::Choice(words) => &format!("one of {}", words.replace(' ', ", ")),
            Self::List(_) | Self::Unique(..) => "a list",
            _ => "a mapping",
        };
        let found = match node.to_text() {
            Some(text) if !text.is_empty() => &format!("`{text:.80}`"),
            _ if node.is_zero() => "empty",
            _ if node.as_map().is_some() => "a mapping",
            _ => "a list",
        };
        node.location
            .invalid(format!("{path} must be {expected}, but is {found}"))
    }
}

fn child_path(path: &str, key: &str) -> String {
    if path.is_empty() {
        key.to_owned()
    } else {
        format!("{path}.{key}")
    }
}
