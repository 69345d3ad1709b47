//! JSON values, held inline or by digest.

use prism_types::{AgentId, Digest, Reason, Rejection};
use serde::{Deserialize, Serialize};

use crate::Text;
use crate::limits::{INLINE_MAX, PAYLOAD_MAX};

/// Content that the servers keep outside the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BlobRef {
    /// The digest of the content or, if it has [parts](Self::parts), of their joined digests.
    #[serde(rename = "h")]
    pub sha256: Digest,
    /// The content's size in bytes.
    #[serde(rename = "n")]
    pub size: u64,
}

/// The type of a blob's content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BlobKind {
    /// JSON text.
    Payload,
    /// A directory's manifest, which names further blobs.
    Directory,
    /// A [`crate::JournalArchive`], which names further blobs.
    Archive,
}

impl BlobRef {
    /// The largest part, and the largest blob that is stored whole.
    pub const MAX_PART: usize = 64 << 10;
    /// The smallest part, except for a blob's last.
    pub const MIN_PART: usize = 16 << 10;

    /// The reference to `bytes`.
    pub fn of(bytes: &[u8]) -> Self {
        let list = Vec::from_iter(Self::parts(bytes).flat_map(|part| Digest::of(part).0));
        Self {
            sha256: Digest::of(if list.is_empty() { bytes } else { &list }),
            size: bytes.len() as u64,
        }
    }

    /// Cuts a large blob by a rolling hash, so that an insertion changes few parts. A small blob
    /// has none.
    pub fn parts(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
        let mut rest = if bytes.len() > Self::MAX_PART {
            bytes
        } else {
            &[]
        };
        std::iter::from_fn(move || {
            let (end, mut hash) = (rest.len().min(Self::MAX_PART), 0_u64);
            let cut = (Self::MIN_PART..end).find(|at| {
                let mixed = (u64::from(rest[*at]) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
                hash = (hash << 1).wrapping_add(mixed);
                hash >> 50 == 0
            });
            rest.split_off(..cut.unwrap_or(end))
                .filter(|part| !part.is_empty())
        })
    }
}

/// A JSON value, kept as text so that large integers and key order survive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Payload {
    /// Valid JSON of at most [`INLINE_MAX`] bytes.
    #[serde(rename = "i")]
    Inline(Text),
    /// Larger JSON. The blob must be durable before a command names it.
    #[serde(rename = "b")]
    Blob(Box<BlobRef>),
    /// JSON that contained a secret.
    #[serde(rename = "m")]
    Masked(Box<MaskedPayload>),
}

/// A value whose secrets only the agent that recorded it may read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaskedPayload {
    /// That agent.
    #[serde(rename = "a")]
    pub agent: AgentId,
    /// The size of the masked JSON.
    #[serde(rename = "n")]
    pub size: u64,
    /// A line with the encrypted parts, followed by the masked JSON.
    #[serde(rename = "t")]
    pub text: Payload,
}

impl Payload {
    /// Wraps valid JSON. If the result has a [`Self::blob`], the caller must store the text.
    pub fn of(json: &str) -> Self {
        match json.len() {
            ..=INLINE_MAX => Self::Inline(json.into()),
            _ => BlobRef::of(json.as_bytes()).into(),
        }
    }

    /// JSON `null`.
    pub fn null() -> Self {
        Self::of("null")
    }

    /// The JSON that anyone may see, if it is inline.
    pub fn inline(&self) -> Option<&str> {
        match self {
            Self::Inline(text) => Some(text),
            Self::Blob(_) => None,
            Self::Masked(masked) => Some(masked.text.inline()?.split_once('\n')?.1),
        }
    }

    /// The blob, if the text is not inline.
    pub fn blob(&self) -> Option<BlobRef> {
        match self {
            Self::Inline(_) => None,
            Self::Blob(blob) => Some(**blob),
            Self::Masked(masked) => masked.text.blob(),
        }
    }

    /// The size of the JSON in bytes.
    pub fn size(&self) -> u64 {
        match self {
            Self::Inline(text) => text.len() as u64,
            Self::Blob(blob) => blob.size,
            Self::Masked(masked) => masked.size,
        }
    }

    /// Checks the size limit.
    pub fn check(&self) -> Result<(), Rejection> {
        let (size, limit) = match self {
            Self::Inline(text) => (text.len() as u64, INLINE_MAX as u64),
            Self::Blob(_) | Self::Masked(_) => (self.size(), PAYLOAD_MAX),
        };
        if size <= limit {
            return Ok(());
        }
        Err(Rejection::new(
            Reason::TooLarge,
            format!(
                "the value has {size} bytes and the limit is {limit}; keep large data in a file"
            ),
        ))
    }
}

impl From<BlobRef> for Payload {
    fn from(blob: BlobRef) -> Self {
        Self::Blob(Box::new(blob))
    }
}
