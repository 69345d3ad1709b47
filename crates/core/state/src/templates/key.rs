//! The store keys of templates.

use prism_types::Name;

pub(crate) fn template(namespace: &Name, name: &Name) -> String {
    format!("templates/{namespace}/{name}")
}
