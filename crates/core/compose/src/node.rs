//! The tree of values with source positions.

mod edit;

use std::collections::BTreeMap;

use serde_json::Value;

use crate::SourceLocation;

/// The entries of a mapping.
pub type NodeMap = BTreeMap<String, ComposeNode>;

/// A value and its position. Equality compares only the values.
#[derive(Clone, Debug, Default)]
pub struct ComposeNode {
    /// The value.
    pub value: NodeValue,
    /// The position of the key or list item. A default has the position of its parent.
    pub location: SourceLocation,
    pub(crate) tag: Option<MergeTag>,
    /// The source text of an unquoted scalar that YAML reads differently, such as `010`.
    pub(crate) spelling: Option<Box<str>>,
}

/// The value of a [`ComposeNode`].
#[derive(Clone, Debug, Default, PartialEq)]
pub enum NodeValue {
    /// No value.
    #[default]
    Null,
    /// A boolean.
    Bool(bool),
    /// An integer.
    Int(i64),
    /// A floating-point number.
    Float(f64),
    /// Literal text.
    String(String),
    /// A sequence.
    List(Vec<ComposeNode>),
    /// A mapping.
    Map(NodeMap),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MergeTag {
    Reset,
    Override,
}

impl PartialEq for ComposeNode {
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value
    }
}

impl ComposeNode {
    /// Creates a node.
    pub fn new(value: NodeValue, location: SourceLocation) -> Self {
        Self {
            value,
            location,
            tag: None,
            spelling: None,
        }
    }

    /// Returns a mapping's entry, which can be null.
    pub fn get(&self, key: &str) -> Option<&Self> {
        self.as_map()?.get(key)
    }

    /// Follows keys through nested mappings.
    pub fn get_path(&self, keys: &[&str]) -> Option<&Self> {
        keys.iter().try_fold(self, |node, key| node.get(key))
    }

    /// Returns a mapping's entries; other values have none.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &Self)> {
        self.as_map()
            .into_iter()
            .flatten()
            .map(|(key, node)| (key.as_str(), node))
    }

    /// Returns a list's items; other values have none.
    pub fn items(&self) -> &[Self] {
        match &self.value {
            NodeValue::List(items) => items,
            _ => &[],
        }
    }

    /// Returns the entries of the mapping under `key`.
    pub fn entries_of<'a>(
        &'a self,
        key: &str,
    ) -> impl Iterator<Item = (&'a str, &'a Self)> + use<'a> {
        self.get(key).into_iter().flat_map(Self::entries)
    }

    /// Returns the items of the list under `key`.
    pub fn items_of(&self, key: &str) -> &[Self] {
        self.get(key).map_or(&[], Self::items)
    }

    /// Returns the string under `key`.
    pub fn str_of(&self, key: &str) -> Option<&str> {
        self.get(key)?.as_str()
    }

    /// Returns the boolean under `key`.
    pub fn bool_of(&self, key: &str) -> Option<bool> {
        self.get(key)?.as_bool()
    }

    /// Returns the value if it is a mapping.
    pub fn as_map(&self) -> Option<&NodeMap> {
        match &self.value {
            NodeValue::Map(map) => Some(map),
            _ => None,
        }
    }

    /// Returns the value if it is a string.
    pub fn as_str(&self) -> Option<&str> {
        match &self.value {
            NodeValue::String(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the value if it is a boolean.
    pub fn as_bool(&self) -> Option<bool> {
        match self.value {
            NodeValue::Bool(value) => Some(value),
            _ => None,
        }
    }

    /// Returns the value if it is an integer.
    pub fn as_i64(&self) -> Option<i64> {
        match self.value {
            NodeValue::Int(value) => Some(value),
            _ => None,
        }
    }

    /// Returns the value if it is any number.
    pub fn as_f64(&self) -> Option<f64> {
        match self.value {
            NodeValue::Int(value) => Some(value as f64),
            NodeValue::Float(value) => Some(value),
            _ => None,
        }
    }

    /// Reports whether the value is null.
    pub fn is_null(&self) -> bool {
        matches!(self.value, NodeValue::Null)
    }

    /// Returns a string, number or boolean as text.
    pub fn to_text(&self) -> Option<String> {
        match &self.value {
            NodeValue::String(text) => Some(text.clone()),
            NodeValue::Bool(value) => Some(value.to_string()),
            NodeValue::Int(value) => Some(value.to_string()),
            NodeValue::Float(value) => Some(crate::syntax::units::format_float(*value)),
            _ => None,
        }
    }

    /// Converts the value to JSON, with literal `$` characters.
    pub fn to_json(&self) -> Value {
        self.json_with(&str::to_owned)
    }

    pub(crate) fn json_with(&self, escape: &dyn Fn(&str) -> String) -> Value {
        match &self.value {
            NodeValue::Null => Value::Null,
            NodeValue::Bool(value) => (*value).into(),
            NodeValue::Int(value) => (*value).into(),
            NodeValue::Float(value) if value.fract() == 0.0 && value.abs() < 1e18 => {
                (*value as i64).into()
            }
            NodeValue::Float(value) => (*value).into(),
            NodeValue::String(text) => escape(text).into(),
            NodeValue::List(items) => items.iter().map(|item| item.json_with(escape)).collect(),
            NodeValue::Map(map) => map
                .iter()
                .map(|(key, node)| (escape(key), node.json_with(escape)))
                .collect(),
        }
    }
}
