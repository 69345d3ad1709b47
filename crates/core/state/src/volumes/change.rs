//! Changes to the records of volumes, and their encoding.

use super::key;
use crate::area::AreaChange;
use crate::codec::format::DataFormat;
use crate::codec::{delete, encode_named, put};
use crate::{KeyValue, State};

/// A change to the records of volumes.
#[derive(Clone, Debug, PartialEq)]
pub enum VolumeChange {
    /// A volume record was written.
    Put(Box<crate::VolumeRecord>),
    /// The record of the volume with this key on this node was removed.
    Removed(String, prism_types::NodeId),
}

impl AreaChange for VolumeChange {
    fn apply(&self, state: &mut State) {
        match self {
            Self::Put(record) => state.volumes.put((**record).clone()),
            Self::Removed(key, node) => state.volumes.take(key, *node),
        }
    }

    fn encode(&self, _: DataFormat) -> Vec<KeyValue> {
        match self {
            Self::Put(r) => put(key::volume(&r.key, r.node), encode_named(r)),
            Self::Removed(volume, node) => delete(key::volume(volume, *node)),
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        None
    }
}
