//! Changes to builds, and their encoding.

use prism_types::Id;

use crate::area::AreaChange;
use crate::codec::{DataFormat, decode_named, delete, encode_named, put};
use crate::{BuildRecord, CorruptRecord, KeyValue, State};

/// A change to builds.
#[derive(Clone, Debug, PartialEq)]
pub enum BuildChange {
    /// A build was added or changed.
    Put(Box<BuildRecord>),
    /// The end of a finished build's log, which only the store holds.
    Log(Id, String),
    /// A build was removed with its log.
    Removed(Id),
}

pub(super) fn build_key(id: Id) -> String {
    format!("builds/{id}")
}

/// The store key of a finished build's log.
pub fn build_log_key(id: Id) -> String {
    format!("build-logs/{id}")
}

/// Returns the text of a [`BuildChange::Log`].
///
/// # Errors
/// Fails if the value is corrupt.
pub fn decode_build_log(key: &[u8], value: &[u8]) -> Result<String, CorruptRecord> {
    decode_named(key, value)
}

impl AreaChange for BuildChange {
    fn apply(&self, state: &mut State) {
        match self {
            Self::Put(record) => drop(state.builds.insert(record.id, (**record).clone())),
            Self::Log(..) => {}
            Self::Removed(id) => drop(state.builds.remove(id)),
        }
    }

    fn encode(&self, _: DataFormat) -> Vec<KeyValue> {
        match self {
            Self::Put(record) => put(build_key(record.id), encode_named(record)),
            Self::Log(id, text) => put(build_log_key(*id), encode_named(text)),
            Self::Removed(id) => [delete(build_key(*id)), delete(build_log_key(*id))].concat(),
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        None
    }
}
