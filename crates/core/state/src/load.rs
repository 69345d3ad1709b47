//! Loads the state from the store after an election, and encodes it canonically. Values under `results/`, `events/` and
//! `blobs/` stay in the store, and so do the cold records, which [`State::attach_cold`] makes readable.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::de::DeserializeOwned;

use crate::area::{AREAS, LOAD_ORDER, areas, position};
use crate::codec::{CorruptRecord, LegacyReader, corrupt, decode_named};
use crate::{State, encode_batch};

/// A stored value whose key is `kind` or `kind/rest`.
#[derive(Clone, Copy)]
pub(crate) struct StoredRecord<'a> {
    pub key: &'a [u8],
    pub kind: &'a str,
    pub rest: &'a str,
    pub value: &'a [u8],
}

impl StoredRecord<'_> {
    /// Decodes a record that has no legacy layout.
    pub fn named<T: DeserializeOwned>(&self) -> Result<T, CorruptRecord> {
        decode_named(self.key, self.value)
    }

    /// Decodes a record in either format.
    pub fn decode<T: DeserializeOwned>(&self, legacy: LegacyReader<T>) -> Result<T, CorruptRecord> {
        crate::codec::decode(self.key, self.value, legacy)
    }

    /// Parses the rest of the key.
    pub fn id<T: FromStr<Err: std::fmt::Display>>(&self) -> Result<T, CorruptRecord> {
        parse_id(self.key, self.rest)
    }

    pub fn unknown(&self) -> CorruptRecord {
        corrupt(self.key, "this version does not recognise the key")
    }
}

impl State {
    /// Rebuilds the state from committed keys and values, in any order.
    ///
    /// # Errors
    /// Fails if a value is corrupt, has an unknown version or lacks its parent record.
    pub fn load<K, V>(entries: impl IntoIterator<Item = (K, V)>) -> Result<Self, CorruptRecord>
    where
        K: AsRef<[u8]>,
        V: AsRef<[u8]>,
    {
        let mut kinds = BTreeMap::new();
        for (area, (_, prefixes)) in AREAS.iter().enumerate() {
            kinds.extend(prefixes.iter().map(|it| (it.kind(), (area, it))));
        }
        let entries = Vec::from_iter(entries);
        let mut by_area = vec![Vec::new(); AREAS.len()];
        for (key, value) in &entries {
            let (key, value) = (key.as_ref(), value.as_ref());
            let text = std::str::from_utf8(key).map_err(|e| corrupt(key, e))?;
            let (kind, rest) = text.split_once('/').unwrap_or((text, ""));
            let record = StoredRecord {
                key,
                kind,
                rest,
                value,
            };
            let (area, prefix) = kinds.get(kind).ok_or_else(|| record.unknown())?;
            if prefix.is_loaded() {
                by_area[*area].push(record);
            }
        }
        let mut state = Self::default();
        for area in areas(LOAD_ORDER) {
            area.load(&mut state, &by_area[position(area)])?;
        }
        Ok(state)
    }

    /// The key prefixes that a leader passes to [`State::account`] after loading.
    pub const ACCOUNT_PREFIXES: &[&str] = &["events/", "results/"];

    /// Indexes a store-only value for retention. Call this in key order. An unreadable event is
    /// skipped, so that it fails only the requests that read it and not the leader.
    pub fn account(&mut self, key: &[u8], value: &[u8]) {
        if let Some(rest) = key.strip_prefix(b"results/") {
            let id = rest.split(|byte| *byte == b'/').next().unwrap_or_default();
            let id = std::str::from_utf8(id).ok().and_then(|id| id.parse().ok());
            if let Some(job) = id.and_then(|id| self.jobs.get(&id)) {
                self.index
                    .cluster
                    .footprints
                    .add_value(job, value.len() as u64);
            }
        } else if let Ok(event) = crate::decode_event(key, value) {
            let checksum = || crate::cluster::history::checksum(value);
            self.index.cluster.events.add(&event, checksum);
        }
    }

    /// The whole state as bytes; equal states have equal bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (key, value) in self.entries() {
            for part in [&key, &value] {
                let len = u64::try_from(part.len()).expect("lengths fit 64 bits");
                bytes.extend_from_slice(&len.to_be_bytes());
                bytes.extend_from_slice(part);
            }
        }
        bytes
    }

    /// The state as keys and values in key order and in the current format, without results, events and blobs.
    pub fn entries(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut changes = Vec::new();
        areas(&[]).for_each(|area| area.dump(self, &mut changes));
        let pairs = encode_batch(&changes, self.data_format()).into_iter();
        pairs.filter_map(|(k, v)| Some((k, v?))).collect()
    }
}

pub(crate) fn parse_id<T: FromStr>(key: &[u8], text: &str) -> Result<T, CorruptRecord>
where
    T::Err: std::fmt::Display,
{
    text.parse().map_err(|e| corrupt(key, e))
}
