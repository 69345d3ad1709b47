//! Rules that select the nodes for a job, sandbox or workload.

use std::fmt;

use prism_types::is_default;
use serde::{Deserialize, Serialize};

/// The `constraints` and `preempt` fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PlacementRules {
    /// A node must match all of these.
    #[serde(skip_serializing_if = "is_default")]
    pub constraints: Vec<Constraint>,
    /// Whether tasks of a lower priority may be stopped to free capacity.
    #[serde(skip_serializing_if = "is_default")]
    pub preempt: bool,
}

/// A condition on one label or attribute of a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Constraint {
    /// A label key, or `node.name`, `node.id` or `node.arch`.
    pub key: String,
    /// The node must have one of these values.
    pub values: Vec<String>,
    /// Inverts the condition. A node without the label then matches.
    #[serde(default, skip_serializing_if = "is_default")]
    pub negated: bool,
}

impl Constraint {
    /// Whether a node with this value for the key matches.
    pub fn matches(&self, value: Option<&str>) -> bool {
        let is_listed = value.is_some_and(|value| {
            let value = self.canonical(value);
            self.values.iter().any(|own| self.canonical(own) == value)
        });
        is_listed != self.negated
    }

    /// Image registries and the kernel name architectures differently.
    fn canonical<'a>(&self, value: &'a str) -> &'a str {
        match (self.key.as_str(), value) {
            ("node.arch", "amd64") => "x86_64",
            ("node.arch", "arm64") => "aarch64",
            _ => value,
        }
    }
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = &self.key;
        match (self.values.as_slice(), self.negated) {
            ([value], false) => write!(f, "{key}={value}"),
            ([value], true) => write!(f, "{key}!={value}"),
            (values, false) => write!(f, "{key} in ({})", values.join(", ")),
            (values, true) => write!(f, "{key} not in ({})", values.join(", ")),
        }
    }
}
