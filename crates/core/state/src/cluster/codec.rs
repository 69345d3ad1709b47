//! Encodes and decodes nodes, events and cluster metadata.

use prism_types::MilliGpu;

use crate::codec::format::{DataFormat, decode};
use crate::codec::{pack_v2, unpack, unpack_v1_or_v2};
use crate::{CorruptRecord, EventRecord, HistoryRecord, MetaRecord, NodeRecord};

/// Released servers expect the offers, including the GPU capacity, in the labels.
pub(crate) fn pack_node(node: &NodeRecord) -> Vec<u8> {
    let mut node = node.clone();
    node.capacity.gpu = MilliGpu::NONE;
    node.labels = node.offers.all_labels(&node.labels);
    pack_v2(&node)
}

pub(crate) fn unpack_node(key: &[u8], value: &[u8]) -> Result<NodeRecord, CorruptRecord> {
    let mut node: NodeRecord = unpack_v1_or_v2(key, value)?;
    node.offers.take_labels(&mut node.labels);
    node.capacity.gpu = node.offers.gpus;
    Ok(node)
}

/// Decodes the value of [`crate::history_key`].
///
/// # Errors
/// Fails if the value is corrupt or has an unsupported version.
pub fn decode_history(key: &[u8], value: &[u8]) -> Result<HistoryRecord, CorruptRecord> {
    decode(key, value, unpack)
}

/// Decodes a value under [`crate::events_prefix`].
///
/// # Errors
/// Fails if the value is corrupt or has an unsupported version.
pub fn decode_event(key: &[u8], value: &[u8]) -> Result<EventRecord, CorruptRecord> {
    decode(key, value, |key, value| {
        unpack_v1_or_v2(key, value).map(crate::jobs::failed_attempt::legacy::with_attempt)
    })
}

/// The stored bytes of an event, which the audit chain hashes.
pub(crate) fn encode_event(event: &EventRecord, format: DataFormat) -> Vec<u8> {
    format.encode(event, pack_v2)
}

/// Decodes the value of [`crate::meta_key`].
///
/// # Errors
/// Fails if the value is corrupt or has an unsupported version.
pub fn decode_meta(key: &[u8], value: &[u8]) -> Result<MetaRecord, CorruptRecord> {
    decode(key, value, unpack_v1_or_v2)
}
