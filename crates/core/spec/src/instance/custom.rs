//! Kinds that are not built in.

use std::collections::BTreeMap;

use prism_types::is_default;
use serde::{Deserialize, Serialize};

/// Settings for a driver that an embedding program registers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CustomSpec {
    /// The kind name that the driver offers.
    pub kind: String,
    /// Passed to the driver unchanged.
    #[serde(default, skip_serializing_if = "is_default")]
    pub config: BTreeMap<String, String>,
}
