//! Chooses between the named and the legacy encoding of a record.

use prism_types::named;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{CorruptRecord, corrupt};

/// The version byte of every named record. Legacy versions count up from 1.
const NAMED_VERSION: u8 = 128;

/// The format in which a cluster writes records. Readers accept all, so a store may mix them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DataFormat {
    /// The released postcard layouts, which omit [`named::only`] fields.
    #[default]
    Legacy,
    /// The encoding of [`prism_types::named`].
    Named,
    /// Format 4: the same encoding, with volume records and fields that older servers would drop.
    Volumes,
    /// Format 5: with the turns of agents, and their encrypted values.
    Turns,
}

impl DataFormat {
    /// The newest format of this build.
    pub const CURRENT: Self = Self::Turns;

    /// The newest format that a node reads, given the `data_format` number in its facts.
    pub fn from_reported(number: u32) -> Self {
        match number {
            0..3 => Self::Legacy,
            3 => Self::Named,
            4 => Self::Volumes,
            5.. => Self::Turns,
        }
    }

    /// Encodes a record, including its version byte.
    pub(crate) fn encode<T: Serialize>(self, record: &T, legacy: fn(&T) -> Vec<u8>) -> Vec<u8> {
        match self {
            Self::Legacy => legacy(record),
            Self::Named | Self::Volumes | Self::Turns => encode_named(record),
        }
    }
}

/// Encodes a record with field names, including its version byte.
pub(crate) fn encode_named<T: Serialize>(record: &T) -> Vec<u8> {
    named::append(record, vec![NAMED_VERSION])
        .expect("records contain only types that MessagePack supports")
}

/// Decodes a record that has no legacy layout.
pub(crate) fn decode_named<T: DeserializeOwned>(
    key: &[u8],
    value: &[u8],
) -> Result<T, CorruptRecord> {
    decode(key, value, |key, _| {
        Err(corrupt(key, "unsupported record version"))
    })
}

pub(crate) type LegacyReader<T> = fn(&[u8], &[u8]) -> Result<T, CorruptRecord>;

/// Decodes a record in either format.
pub(crate) fn decode<T: DeserializeOwned>(
    key: &[u8],
    value: &[u8],
    legacy: LegacyReader<T>,
) -> Result<T, CorruptRecord> {
    match value.split_first() {
        Some((&NAMED_VERSION, body)) => named::decode(body).map_err(|e| corrupt(key, e)),
        _ => legacy(key, value),
    }
}

impl crate::State {
    /// Whether a node reads `format`, and so serves the calls that came with it.
    pub fn node_supports(&self, node: prism_types::NodeId, format: DataFormat) -> bool {
        let reported = self.node(node).map(|it| it.record().facts.data_format);
        reported.is_some_and(|it| DataFormat::from_reported(it) >= format)
    }
}
