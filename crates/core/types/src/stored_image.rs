//! Describes a loaded image for backups.

use serde::{Deserialize, Serialize};

/// An image in a node's store. Backups hold it as JSON, which later versions must be able to read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredImage {
    /// The name that it was loaded under.
    pub name: String,
    /// `sha256:HEX`.
    pub digest: String,
    /// Whether the name now belongs to another image.
    pub is_replaced: bool,
    /// The names of its layers' directories.
    pub layers: Vec<String>,
    /// The store's own record.
    pub record: String,
}

impl StoredImage {
    /// Whether every layer's name is safe to use as a file name.
    pub fn has_valid_layers(&self) -> bool {
        self.layers.iter().all(|name| {
            !name.is_empty()
                && name
                    .bytes()
                    .all(|it| it.is_ascii_alphanumeric() || it == b'-')
        })
    }
}
