//! Objects that a job reads from its namespace's part of the bucket.

use serde::{Deserialize, Serialize};

/// An entry of `inputs`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BucketInput {
    /// Relative to `inputs/NAMESPACE/`. A trailing slash selects every object with that prefix.
    pub key: String,
    /// The absolute mount path.
    pub at: String,
}

/// Whether a key stays under its prefix, both in a URL and as a file path.
pub fn is_object_key(key: &str) -> bool {
    crate::is_beneath(key) && !key.contains(|c: char| c == '\\' || c.is_control())
}
