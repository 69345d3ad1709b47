//! The store keys of instances.

use prism_types::InstanceId;

/// All instances use the prefix under which released versions store sandboxes.
pub(crate) fn instance(id: InstanceId) -> String {
    format!("sandboxes/{id}")
}
