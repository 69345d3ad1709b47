//! Holds and indexes the volume records.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Name, NodeId};

use super::VolumeRecord;
use crate::state::remove_from;
use crate::{Change, DataFormat, State, VolumeChange};

/// All records, including abandoned ones.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct VolumeTable {
    /// The copies of each key, sorted by node.
    copies: BTreeMap<String, Vec<VolumeRecord>>,
    by_node: BTreeMap<NodeId, BTreeSet<String>>,
    /// The lost copies of each namespace.
    lost: BTreeMap<String, BTreeSet<(String, NodeId)>>,
}

impl VolumeTable {
    #[inline(never)]
    pub(crate) fn put(&mut self, record: VolumeRecord) {
        let (key, node) = (record.key.clone(), record.node);
        self.take(&key, node);
        self.by_node.entry(node).or_default().insert(key.clone());
        if record.is_lost() {
            let lost = self.lost.entry(record.namespace().to_owned()).or_default();
            lost.insert((key.clone(), node));
        }
        let copies = self.copies.entry(key).or_default();
        let at = copies.partition_point(|copy| copy.node < node);
        copies.insert(at, record);
    }

    #[inline(never)]
    pub(crate) fn take(&mut self, key: &str, node: NodeId) {
        let Some(copies) = self.copies.get_mut(key) else {
            return;
        };
        let Some(at) = copies.iter().position(|copy| copy.node == node) else {
            return;
        };
        let old = copies.remove(at);
        if copies.is_empty() {
            self.copies.remove(key);
        }
        remove_from(&mut self.by_node, &node, &old.key);
        let namespace = old.namespace().to_owned();
        remove_from(&mut self.lost, &namespace, &(old.key, node));
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &VolumeRecord> {
        self.copies.values().flatten()
    }

    pub(crate) fn copies(&self, key: &str) -> &[VolumeRecord] {
        self.copies.get(key).map(Vec::as_slice).unwrap_or_default()
    }

    pub(crate) fn get(&self, key: &str, node: NodeId) -> Option<&VolumeRecord> {
        self.copies(key).iter().find(|copy| copy.node == node)
    }

    pub(crate) fn on(&self, node: NodeId) -> impl Iterator<Item = &VolumeRecord> {
        let keys = self.by_node.get(&node).into_iter().flatten();
        keys.filter_map(move |key| self.get(key, node))
    }

    pub(crate) fn within<'a>(
        &'a self,
        namespace: &Name,
    ) -> impl Iterator<Item = &'a VolumeRecord> + use<'a> {
        // `/` is the character after `.`.
        let keys = format!("{namespace}.")..format!("{namespace}/");
        self.copies.range(keys).flat_map(|(_, copies)| copies)
    }

    pub(crate) fn has_lost(&self, namespace: &Name) -> bool {
        self.lost.contains_key(namespace.as_str())
    }
}

impl State {
    pub(crate) fn stores_volumes(&self) -> bool {
        self.data_format() >= DataFormat::Volumes
    }

    /// Older data formats cannot store the records, so they are derived from the node's offers.
    pub(crate) fn derive_volumes(&mut self, id: NodeId) {
        if self.stores_volumes() {
            return;
        }
        for key in self.volumes.by_node.remove(&id).unwrap_or_default() {
            self.volumes.take(&key, id);
        }
        let node = self.nodes.get(&id).map(|node| &node.record);
        if let Some(node) = node.filter(|node| node.pool.is_none()) {
            for (key, size) in &node.offers.managed_volumes {
                self.volumes
                    .put(VolumeRecord::new(key, node, *size, node.registered));
            }
        }
    }

    /// The changes that write every record.
    pub(crate) fn volume_changes(&self) -> impl Iterator<Item = Change> {
        self.volumes
            .all()
            .cloned()
            .map(Box::new)
            .map(VolumeChange::Put)
            .map(Change::Volume)
    }

    /// Placement reads a node's offers, so they must list exactly its available volumes.
    pub(crate) fn check_volumes(&self) -> Result<(), String> {
        for volume in self.volumes() {
            if volume.is_present() && self.node(volume.node).is_none() {
                return Err(format!("volume {}: its node is unknown", volume.key));
            }
        }
        for node in self.nodes().map(|node| node.record()) {
            let available = self.volumes_on(node.id).filter(|it| it.is_available());
            let sizes = available.map(|it| (&it.key, &it.size));
            if node.pool.is_none() && !sizes.eq(&node.offers.managed_volumes) {
                return Err(format!(
                    "{}: its offers and its volume records disagree",
                    node.id
                ));
            }
        }
        Ok(())
    }
}
