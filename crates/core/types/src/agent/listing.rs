//! How an agent type presents itself to callers.

use serde::{Deserialize, Serialize};

/// The settings of a type that concern its callers. Changing them adds no version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeListing {
    /// Tells callers the purpose of the type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Present if the type is served over A2A.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub a2a: Option<A2aSettings>,
}

/// How a type is served over A2A.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct A2aSettings {
    /// Whether the program gets each whole A2A message as its body.
    #[serde(default)]
    pub raw: bool,
    /// The media types of the files that a message may have.
    #[serde(default)]
    pub files: Vec<String>,
}
