//! Changes to the records of instances, and their encoding.

use prism_types::InstanceId;

use super::key;
use crate::area::AreaChange;
use crate::codec::format::DataFormat;
use crate::codec::{delete, put};
use crate::{InstanceRecord, KeyValue, State};

/// A change to the records of instances.
#[derive(Clone, Debug, PartialEq)]
#[expect(
    clippy::large_enum_variant,
    reason = "the large variant is the common one"
)]
pub enum InstanceChange {
    /// `sandboxes/ID`.
    Put(InstanceRecord),
    /// `sandboxes/ID` removed.
    Removed(InstanceId),
}

impl AreaChange for InstanceChange {
    fn apply(&self, state: &mut State) {
        match self {
            Self::Put(record) => state.put_instance(record),
            Self::Removed(id) => state.take_instance(*id),
        }
    }

    fn encode(&self, format: DataFormat) -> Vec<KeyValue> {
        match self {
            Self::Put(r) => put(key::instance(r.id), super::codec::encode(r, format)),
            Self::Removed(id) => delete(key::instance(*id)),
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        None
    }
}
