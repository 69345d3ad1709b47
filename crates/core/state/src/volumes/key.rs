//! The store keys of volumes.

use prism_types::NodeId;

pub(crate) fn volume(key: &str, node: NodeId) -> String {
    format!("volumes/{key}/{node}")
}
