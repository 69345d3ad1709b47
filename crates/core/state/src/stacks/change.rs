//! Changes to the records of stacks, and their encoding.

use prism_types::Name;

use super::key;
use crate::area::AreaChange;
use crate::codec::format::DataFormat;
use crate::codec::{delete, encode_named, put};
use crate::{KeyValue, State};

/// A change to the records of stacks.
#[derive(Clone, Debug, PartialEq)]
pub enum StackChange {
    /// `stacks/NAMESPACE/NAME`.
    Put(Box<crate::StackRecord>),
    /// `stacks/NAMESPACE/NAME` removed.
    Removed(Name, Name),
}

impl AreaChange for StackChange {
    fn apply(&self, state: &mut State) {
        match self {
            Self::Put(record) => state.put_stack(record),
            Self::Removed(namespace, name) => state.take_stack(namespace, name),
        }
    }

    fn encode(&self, _: DataFormat) -> Vec<KeyValue> {
        match self {
            Self::Put(r) => put(key::stack(&r.namespace, &r.name), encode_named(r)),
            Self::Removed(namespace, name) => delete(key::stack(namespace, name)),
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        None
    }
}
