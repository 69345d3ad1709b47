//! The in-memory form of a key and its latest version.

use std::borrow::Borrow;
use std::cmp::Ordering;

use bytes::Buf;

use crate::{Item, Key, Revision, Value};

/// Reads copy values up to this size, and share larger ones.
const PACKED_VALUE_MAX: usize = 1024;
/// The revision, the key's length, and whether there is a value.
const HEADER_BYTES: usize = 10;
const KEY_LENGTH_AT: usize = 8;
const HAS_VALUE_AT: usize = 9;

/// A value or tombstone and the revision that wrote it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    pub revision: u64,
    pub value: Option<Value>,
}

impl Version {
    /// Returns `None` for a tombstone.
    pub fn into_item(self, key: &[u8]) -> Option<Item> {
        Some(Item {
            value: self.value?,
            key: key.into(),
            revision: Revision(self.revision),
        })
    }
}

/// An entry, compared by its key. It takes two words, because ascending keys leave a B-tree's nodes half empty.
#[derive(Clone, Debug)]
pub(crate) enum TableEntry {
    /// The header, key and value in one allocation, without the spare capacity of the writer's buffer.
    Packed(Box<[u8]>),
    Shared(Box<(Key, Version)>),
}

impl TableEntry {
    pub fn new(key: &[u8], revision: u64, value: Option<&Value>) -> Self {
        let content: &[u8] = value.map(|value| &value[..]).unwrap_or_default();
        match u8::try_from(key.len()) {
            Ok(key_length) if content.len() <= PACKED_VALUE_MAX => {
                let parts: [&[u8]; 4] = [
                    &revision.to_le_bytes(),
                    &[key_length, u8::from(value.is_some())],
                    key,
                    content,
                ];
                Self::Packed(parts.concat().into_boxed_slice())
            }
            _ => {
                let value = value.cloned();
                Self::Shared(Box::new((key.into(), Version { revision, value })))
            }
        }
    }

    pub fn key(&self) -> &[u8] {
        match self {
            Self::Packed(bytes) => &bytes[HEADER_BYTES..key_end(bytes)],
            Self::Shared(entry) => entry.0.as_bytes(),
        }
    }

    pub fn revision(&self) -> u64 {
        match self {
            Self::Packed(bytes) => (&bytes[..]).get_u64_le(),
            Self::Shared(entry) => entry.1.revision,
        }
    }

    pub fn is_tombstone(&self) -> bool {
        match self {
            Self::Packed(bytes) => bytes[HAS_VALUE_AT] == 0,
            Self::Shared(entry) => entry.1.value.is_none(),
        }
    }

    pub fn value(&self) -> Option<&[u8]> {
        match self {
            Self::Packed(bytes) => (!self.is_tombstone()).then(|| &bytes[key_end(bytes)..]),
            Self::Shared(entry) => entry.1.value.as_deref(),
        }
    }

    pub fn to_version(&self) -> Version {
        match self {
            Self::Packed(_) => Version {
                revision: self.revision(),
                value: self.value().map(Value::copy_from_slice),
            },
            Self::Shared(entry) => entry.1.clone(),
        }
    }
}

fn key_end(packed: &[u8]) -> usize {
    HEADER_BYTES + usize::from(packed[KEY_LENGTH_AT])
}

impl Borrow<[u8]> for TableEntry {
    fn borrow(&self) -> &[u8] {
        self.key()
    }
}

impl Ord for TableEntry {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(other.key())
    }
}

impl PartialOrd for TableEntry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for TableEntry {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for TableEntry {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_keep_their_content_on_both_sides_of_the_packing_limits() {
        let revision = u64::MAX - 1;
        for key_length in [0, 1, 255, 256] {
            for size in [
                None,
                Some(0),
                Some(PACKED_VALUE_MAX),
                Some(PACKED_VALUE_MAX + 1),
            ] {
                let key = vec![b'k'; key_length];
                let value = size.map(|size| Value::from(vec![b'v'; size]));
                let entry = TableEntry::new(&key, revision, value.as_ref());
                assert_eq!(entry.key(), key.as_slice());
                assert_eq!(entry.revision(), revision);
                assert_eq!(entry.is_tombstone(), value.is_none());
                assert_eq!(entry.to_version(), Version { revision, value });
            }
        }
    }

    #[test]
    fn an_entry_takes_two_words() {
        assert_eq!(size_of::<TableEntry>(), 2 * size_of::<usize>());
    }
}
