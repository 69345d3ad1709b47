//! Key layout and value encoding in etcd.
//!
//! ```text
//! PREFIX head        last entry's revision, fence and floor (format byte, then postcard)
//! PREFIX leader      current leader, attached to its lease
//! PREFIX keys/KEY    nine bytes (kind, revision), then the value
//! PREFIX parts/ID/N  chunks of an oversized value or commit
//! ```

use bytes::Bytes;
use prism_store::{Key, KeyRange, Value};
use serde::{Deserialize, Serialize};

/// The format version of `head` and of values. Newer versions are rejected.
pub const FORMAT: u8 = 1;
const KIND_INLINE: u8 = 1;
const KIND_CHUNKED: u8 = 2;

/// Names of keys in etcd.
#[derive(Debug)]
pub struct Layout {
    prefix: Vec<u8>,
    pub(crate) head: Vec<u8>,
    pub(crate) leader: Vec<u8>,
    keys: Vec<u8>,
    chunks: Vec<u8>,
}

impl Layout {
    #[doc(hidden)]
    pub fn new(prefix: &str) -> Self {
        let under = |name: &str| [prefix.as_bytes(), name.as_bytes()].concat();
        Self {
            prefix: prefix.as_bytes().to_vec(),
            head: under("head"),
            leader: under("leader"),
            keys: under("keys/"),
            chunks: under("parts/"),
        }
    }

    /// The etcd key for a store key.
    pub fn key(&self, key: &[u8]) -> Vec<u8> {
        [&self.keys, key].concat()
    }

    /// The store key for an etcd key, or `None` if it is outside `keys/`.
    pub fn store_key<'a>(&self, key: &'a [u8]) -> Option<&'a [u8]> {
        key.strip_prefix(self.keys.as_slice())
    }

    /// The etcd key of one chunk.
    pub fn chunk_key(&self, chunks: &ChunkSet, index: u32) -> Vec<u8> {
        [
            &self.chunk_prefix(chunks),
            format!("{index:08x}").as_bytes(),
        ]
        .concat()
    }

    /// The key prefix of a chunk set.
    pub(crate) fn chunk_prefix(&self, chunks: &ChunkSet) -> Vec<u8> {
        [&self.chunks, chunks.id().as_bytes(), b"/"].concat()
    }

    /// Extracts the chunk set's ID from a chunk key.
    pub fn chunk_set_id<'a>(&self, key: &'a [u8]) -> Option<&'a str> {
        let rest = std::str::from_utf8(key.strip_prefix(self.chunks.as_slice())?).ok()?;
        rest.split_once('/').map(|(id, _)| id)
    }

    pub(crate) fn all_chunks(&self) -> (Vec<u8>, Vec<u8>) {
        prefix_range(&self.chunks)
    }

    pub(crate) fn everything(&self) -> (Vec<u8>, Vec<u8>) {
        prefix_range(&self.prefix)
    }
}

/// Converts a prefix into an etcd range.
pub(crate) fn prefix_range(prefix: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let end = KeyRange::prefix(prefix.to_vec()).end;
    // In etcd, a range end of one zero byte means unbounded.
    let end = end.map_or(vec![0], |end| end.to_vec());
    (prefix.to_vec(), end)
}

/// A reference to a value or commit that is stored as chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChunkSet {
    /// The term that wrote the chunks. Unreferenced chunks of older terms are garbage.
    pub fence: u64,
    /// The unique ID of the upload.
    pub stamp: WriteId,
    /// The number of chunks.
    pub count: u32,
    /// Total size in bytes.
    pub bytes: u64,
}

impl ChunkSet {
    #[doc(hidden)]
    pub fn id(&self) -> String {
        let WriteId { writer, number } = self.stamp;
        format!("{:016x}-{writer:016x}-{number:x}", self.fence)
    }
}

/// Identifies one write by one process. Never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct WriteId {
    #[doc(hidden)]
    pub writer: u64,
    #[doc(hidden)]
    pub number: u64,
}

/// Describes the latest entry. The etcd version of the `head` key counts entries, which prevents
/// duplicate writes and lets readers detect gaps.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HeadRecord {
    #[doc(hidden)]
    pub stamp: WriteId,
    /// The latest revision.
    pub revision: u64,
    /// The latest fence.
    pub fence: u64,
    /// Revisions before this one were compacted.
    pub floor: u64,
    /// A commit that is durable but not yet applied to its keys.
    pub pending: Option<StagedCommit>,
    #[doc(hidden)]
    pub what: HeadOperation,
}

/// The kind of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum HeadOperation {
    /// A step of applying a staged commit. Readers can ignore it.
    #[default]
    Step,
    /// This many commits, ending at the entry's revision. Puts arrive as key events whose values
    /// carry their revision. The list holds the other changes: deletions, and values overwritten
    /// within the entry.
    Commits(u32, Vec<HiddenChange>),
    /// Created the staged commit in `pending`.
    Staged,
    /// Started a leadership term.
    Granted,
    /// Raised the compaction floor.
    Compacted,
}

/// A change that readers cannot reconstruct from key events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HiddenChange {
    #[doc(hidden)]
    pub revision: u64,
    #[doc(hidden)]
    pub key: Key,
    #[doc(hidden)]
    pub value: Option<Value>,
}

/// A commit that is too large for one transaction. It is uploaded as chunks and then applied to its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedCommit {
    #[doc(hidden)]
    pub parts: ChunkSet,
    #[doc(hidden)]
    pub revision: u64,
    /// The number of changes applied so far.
    pub done: u64,
}

/// One change of a staged commit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub(crate) key: Key,
    pub(crate) to: KeyContent,
}

/// A key's new content: an inline value, a chunked value or a deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[doc(hidden)]
pub enum KeyContent {
    Value(Value),
    Parts(ChunkSet),
    Gone,
}

impl HeadRecord {
    #[doc(hidden)]
    pub fn encode(&self) -> Vec<u8> {
        let body = postcard::serialize_with_flavor(self, vec![FORMAT]);
        body.expect("a vector takes all that is written to it")
    }

    /// Decodes a head record.
    ///
    /// # Errors
    /// Returns `Err(Ok(format))` for a newer format, and `Err(Err(message))` for invalid data.
    pub fn decode(bytes: &[u8]) -> Result<Self, Result<u8, String>> {
        match bytes.split_first() {
            Some((&FORMAT, body)) => postcard::from_bytes(body).map_err(|e| Err(e.to_string())),
            Some((&format, _)) if format > FORMAT => Err(Ok(format)),
            _ => Err(Err("its format is unknown".to_owned())),
        }
    }
}

/// A decoded etcd value: its store revision, and the inline value or chunk reference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredValue {
    #[doc(hidden)]
    pub revision: u64,
    #[doc(hidden)]
    pub content: KeyContent,
}

/// The header of an inline value.
pub fn value_header(revision: u64) -> [u8; 9] {
    let mut head = [KIND_INLINE; 9];
    head[1..].copy_from_slice(&revision.to_le_bytes());
    head
}

/// Encodes a reference to a chunked value.
pub fn encode_chunked_value(revision: u64, chunks: &ChunkSet) -> Vec<u8> {
    let mut head = value_header(revision);
    head[0] = KIND_CHUNKED;
    postcard::serialize_with_flavor(chunks, head.to_vec())
        .expect("a vector takes all that is written to it")
}

/// Decodes the etcd value of a store key.
pub fn decode_value(bytes: &Bytes) -> Result<StoredValue, String> {
    let (Some(kind), Some(revision)) = (bytes.first(), bytes.get(1..9)) else {
        return Err("it is too short".to_owned());
    };
    let revision = u64::from_le_bytes(revision.try_into().expect("it is eight bytes"));
    let rest = bytes.slice(9..);
    let to = match *kind {
        KIND_INLINE => KeyContent::Value(rest),
        KIND_CHUNKED => KeyContent::Parts(postcard::from_bytes(&rest).map_err(|e| e.to_string())?),
        other => return Err(format!("its kind {other} is unknown")),
    };
    Ok(StoredValue {
        revision,
        content: to,
    })
}
