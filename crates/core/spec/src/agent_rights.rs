//! The rights that an agent's spec declares.

use prism_types::{Right, Rights, is_default};
use serde::{Deserialize, Serialize};

/// An agent's rights. Anything that is not listed is refused.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AgentRights {
    /// Whether the agent may submit jobs and sweeps.
    #[serde(skip_serializing_if = "is_default")]
    pub jobs: bool,
    /// The secrets that its jobs may use.
    #[serde(skip_serializing_if = "is_default")]
    pub secrets: NamePatterns,
    /// The host rights that its jobs may use.
    #[serde(skip_serializing_if = "is_default")]
    pub allow: Vec<Right>,
    /// The agents outside its own tree that it may message, call and join.
    #[serde(skip_serializing_if = "is_default")]
    pub agents: NamePatterns,
    /// The sub-agents that it may start, by the last segment of their names.
    #[serde(skip_serializing_if = "is_default")]
    pub spawn: NamePatterns,
    /// The topics to which it may publish and subscribe.
    #[serde(skip_serializing_if = "is_default")]
    pub topics: NamePatterns,
    /// The shared keys that it may read and write.
    #[serde(skip_serializing_if = "is_default")]
    pub keys: NamePatterns,
}

impl AgentRights {
    /// [`Self::allow`] as a set.
    pub fn host_rights(&self) -> Rights {
        self.allow.iter().copied().collect()
    }
}

/// Exact names, and prefixes that end in `*`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NamePatterns(pub Vec<String>);

impl NamePatterns {
    /// Whether any pattern matches.
    pub fn matches(&self, name: &str) -> bool {
        self.0
            .iter()
            .any(|pattern| match pattern.strip_suffix('*') {
                Some(prefix) => name.starts_with(prefix),
                None => name == pattern,
            })
    }
}
