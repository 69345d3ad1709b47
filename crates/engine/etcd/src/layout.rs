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

/// The format of `head` and of values; a newer one is refused.
pub const FORMAT: u8 = 1;
const WHOLE: u8 = 1;
const PARTED: u8 = 2;

/// Names of keys in etcd.
#[derive(Debug)]
pub struct Layout {
    prefix: Vec<u8>,
    pub(crate) head: Vec<u8>,
    pub(crate) leader: Vec<u8>,
    keys: Vec<u8>,
    parts: Vec<u8>,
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
            parts: under("parts/"),
        }
    }

    /// A key of the store.
    pub fn key(&self, key: &[u8]) -> Vec<u8> {
        [&self.keys, key].concat()
    }

    /// The store's key that a key of etcd is, if it is one.
    pub fn name_of<'a>(&self, key: &'a [u8]) -> Option<&'a [u8]> {
        key.strip_prefix(self.keys.as_slice())
    }

    /// One piece.
    pub fn part(&self, parts: &ChunkSet, nth: u32) -> Vec<u8> {
        [&self.parts_of(parts), format!("{nth:08x}").as_bytes()].concat()
    }

    /// What the pieces of one thing begin with.
    pub(crate) fn parts_of(&self, parts: &ChunkSet) -> Vec<u8> {
        [&self.parts, parts.id().as_bytes(), b"/"].concat()
    }

    /// The id in the name of a piece.
    pub fn id_of<'a>(&self, key: &'a [u8]) -> Option<&'a str> {
        let rest = std::str::from_utf8(key.strip_prefix(self.parts.as_slice())?).ok()?;
        rest.split_once('/').map(|(id, _)| id)
    }

    /// All keys of the store, all pieces, everything: first key and the end of the range.
    pub(crate) fn all_keys(&self) -> (Vec<u8>, Vec<u8>) {
        span(&self.keys)
    }

    pub(crate) fn all_parts(&self) -> (Vec<u8>, Vec<u8>) {
        span(&self.parts)
    }

    pub(crate) fn everything(&self) -> (Vec<u8>, Vec<u8>) {
        span(&self.prefix)
    }
}

/// A prefix as etcd's ranges say it.
pub(crate) fn span(prefix: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let end = KeyRange::prefix(prefix.to_vec()).end;
    // A range to the end of everything ends with a zero byte.
    let end = end.map_or(vec![0], |end| end.to_vec());
    (prefix.to_vec(), end)
}

/// Something in pieces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChunkSet {
    /// The leadership that wrote it: pieces of older ones that nothing refers to are left-overs.
    pub fence: u64,
    /// Who wrote it, and its how-manyth.
    pub stamp: WriteId,
    /// How many pieces.
    pub count: u32,
    /// Bytes of all.
    pub bytes: u64,
}

impl ChunkSet {
    #[doc(hidden)]
    pub fn id(&self) -> String {
        let WriteId { writer, number } = self.stamp;
        format!("{:016x}-{writer:016x}-{number:x}", self.fence)
    }
}

/// Names one thing that one process wrote; never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct WriteId {
    #[doc(hidden)]
    pub writer: u64,
    #[doc(hidden)]
    pub number: u64,
}

/// The last entry. Its key's version in etcd counts the entries, so that no entry is written twice and a reader sees
/// that it has all.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HeadRecord {
    #[doc(hidden)]
    pub stamp: WriteId,
    /// The latest revision.
    pub revision: u64,
    /// The latest fence.
    pub fence: u64,
    /// Revisions before it were compacted.
    pub floor: u64,
    /// A commit that is durable but not yet in its keys.
    pub pending: Option<StagedCommit>,
    #[doc(hidden)]
    pub what: HeadOperation,
}

/// What an entry did.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum HeadOperation {
    /// Nothing that a reader must know: a step of bringing a stage into its keys.
    #[default]
    Step,
    /// So many commits, up to the entry's revision. The puts are the keys' events, whose values say their revision;
    /// these are the changes without such an event: removals, and what a later commit of the entry replaced.
    Commits(u32, Vec<HiddenChange>),
    /// The commit that is `pending` now.
    Staged,
    /// A leadership.
    Granted,
    /// The floor.
    Compacted,
}

/// A change that the keys' events do not show.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HiddenChange {
    #[doc(hidden)]
    pub revision: u64,
    #[doc(hidden)]
    pub key: Key,
    #[doc(hidden)]
    pub value: Option<Value>,
}

/// A commit too large for one transaction: in pieces first, then in its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedCommit {
    #[doc(hidden)]
    pub parts: ChunkSet,
    #[doc(hidden)]
    pub revision: u64,
    /// Changes that are in their keys already.
    pub done: u64,
}

/// One change of a stage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub(crate) key: Key,
    pub(crate) to: KeyContent,
}

/// What becomes of a key.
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
        let body = postcard::to_extend(self, vec![FORMAT]);
        body.expect("a vector takes all that is written to it")
    }

    /// # Errors
    /// The format, when it is a newer one, or what is wrong.
    pub fn decode(bytes: &[u8]) -> Result<Self, Result<u8, String>> {
        match bytes.split_first() {
            Some((&FORMAT, body)) => postcard::from_bytes(body).map_err(|e| Err(e.to_string())),
            Some((&format, _)) if format > FORMAT => Err(Ok(format)),
            _ => Err(Err("its format is unknown".to_owned())),
        }
    }
}

/// What lies at a key of the store: its revision, and its value or where that is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredValue {
    #[doc(hidden)]
    pub revision: u64,
    #[doc(hidden)]
    pub to: KeyContent,
}

/// The bytes before a whole value.
pub fn before_value(revision: u64) -> [u8; 9] {
    let mut head = [WHOLE; 9];
    head[1..].copy_from_slice(&revision.to_le_bytes());
    head
}

/// The bytes of a value in pieces.
pub fn parted_value(revision: u64, parts: &ChunkSet) -> Vec<u8> {
    let mut head = before_value(revision);
    head[0] = PARTED;
    postcard::to_extend(parts, head.to_vec()).expect("a vector takes all that is written to it")
}

/// Reads what lies at a key of the store.
pub fn stored(bytes: &Bytes) -> Result<StoredValue, String> {
    let (Some(kind), Some(revision)) = (bytes.first(), bytes.get(1..9)) else {
        return Err("it is too short".to_owned());
    };
    let revision = u64::from_le_bytes(revision.try_into().expect("it is eight bytes"));
    let rest = bytes.slice(9..);
    let to = match *kind {
        WHOLE => KeyContent::Value(rest),
        PARTED => KeyContent::Parts(postcard::from_bytes(&rest).map_err(|e| e.to_string())?),
        other => return Err(format!("its kind {other} is unknown")),
    };
    Ok(StoredValue { revision, to })
}
