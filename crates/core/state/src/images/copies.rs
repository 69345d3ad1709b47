//! Chooses the nodes that store built images.

use std::collections::BTreeSet;

use prism_types::{BuiltImage, NodeId, NodeState};

use crate::{DataFormat, NodeRecord, State};

/// Enough to survive the loss of one node.
const COPIES: usize = 2;

pub(crate) fn supports_built_images(node: &NodeRecord) -> bool {
    DataFormat::from_reported(node.facts.data_format) >= DataFormat::Volumes
}

/// A drained node is probably about to be removed.
fn is_lasting(node: &NodeRecord) -> bool {
    node.state != NodeState::Offline && node.drain.is_none() && node.pool.is_none()
}

impl State {
    /// Whether an image on these nodes should get another copy.
    pub fn needs_image_copy(&self, holders: &BTreeSet<NodeId>) -> bool {
        let nodes = holders.iter().filter_map(|id| self.node(*id));
        nodes.filter(|it| is_lasting(it.record())).count() < COPIES
    }

    /// The nodes that can take another copy. Those that have the bottom layer come first, because
    /// they need the least data.
    pub fn image_copy_targets(
        &self,
        image: &BuiltImage,
        holders: &BTreeSet<NodeId>,
    ) -> Vec<NodeId> {
        let related = self
            .built_images()
            .filter(|it| it.image.layers().first() == image.layers().first());
        let warm = BTreeSet::from_iter(related.flat_map(|it| it.holders.iter().copied()));
        let nodes = self.nodes().map(|it| it.record()).filter(|it| {
            it.state == NodeState::Healthy
                && is_lasting(it)
                && supports_built_images(it)
                && !holders.contains(&it.id)
        });
        let mut nodes = Vec::from_iter(nodes);
        nodes.sort_by_key(|it| {
            (
                !warm.contains(&it.id),
                it.cordoned,
                it.facts.arch != image.arch,
            )
        });
        nodes.iter().map(|it| it.id).collect()
    }
}
