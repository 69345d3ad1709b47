//! The store keys of stacks.

use prism_types::Name;

pub(crate) fn stack(namespace: &Name, name: &Name) -> String {
    format!("stacks/{namespace}/{name}")
}
