//! Derives an app's default name and its origin from its directory or repository.

use prism_types::{Digest, Name};

/// The name of the app in a directory or repository with this name.
pub fn default_name(source_name: &str) -> Name {
    let text = source_name.to_lowercase().replace(['_', '.', ' '], "-");
    prism_stack::stack_name(text.trim_matches('-'))
}

/// Identifies a directory by its absolute path, or a repository by its URL without credentials.
pub fn origin_of(source: &[u8]) -> String {
    format!("{:.16}", Digest::of(source).to_string())
}
