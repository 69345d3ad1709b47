//! JSON values, held inline or by digest.

use prism_types::{AgentId, Digest, Reason, Rejection};
use serde::{Deserialize, Serialize};

use crate::Text;
use crate::limits::{INLINE_MAX, INLINE_RESULT_MAX, PAYLOAD_MAX};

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
    /// A [`crate::JournalArchive`] or archived fork points, which name further blobs.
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
    /// Valid JSON of at most [`INLINE_MAX`] bytes, or [`INLINE_RESULT_MAX`] for a step's result.
    #[serde(rename = "i")]
    Inline(Text),
    /// Larger JSON. The blob must be durable before a command names it.
    #[serde(rename = "b")]
    Blob(Box<BlobRef>),
    /// JSON that contained a secret.
    #[serde(rename = "m")]
    Masked(Box<MaskedPayload>),
    /// A step's result that has moved into a [`crate::ResultPack`]. Needs data format 5.
    #[serde(rename = "p")]
    Packed(Box<PackedText>),
}

/// The place of a text in a blob that holds several.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackedText {
    /// The blob.
    #[serde(rename = "b")]
    pub blob: BlobRef,
    /// The position of the first byte.
    #[serde(rename = "o")]
    pub offset: usize,
    /// The size in bytes.
    #[serde(rename = "n")]
    pub size: usize,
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
            Self::Blob(_) | Self::Packed(_) => None,
            Self::Masked(masked) => Some(masked.text.inline()?.split_once('\n')?.1),
        }
    }

    /// The stored text with its encrypted parts, if it is inline.
    pub(crate) fn inline_text(&self) -> Option<&Text> {
        match self {
            Self::Inline(text) => Some(text),
            Self::Blob(_) | Self::Packed(_) => None,
            Self::Masked(masked) => masked.text.inline_text(),
        }
    }

    /// Replaces the stored text with its place in a blob.
    pub(crate) fn pack(&mut self, place: PackedText) {
        match self {
            Self::Masked(masked) => masked.text.pack(place),
            _ => *self = Self::Packed(Box::new(place)),
        }
    }

    /// Whether the stored text exceeds [`INLINE_MAX`], wherever it is.
    pub fn is_large(&self) -> bool {
        self.inline_text()
            .is_none_or(|text| text.len() > INLINE_MAX)
    }

    /// The blob that contains the text, if it is not inline.
    pub fn blob(&self) -> Option<BlobRef> {
        match self {
            Self::Inline(_) => None,
            Self::Blob(blob) => Some(**blob),
            Self::Masked(masked) => masked.text.blob(),
            Self::Packed(place) => Some(place.blob),
        }
    }

    /// The size of the JSON in bytes.
    pub fn size(&self) -> u64 {
        match self {
            Self::Inline(text) => text.len() as u64,
            Self::Blob(blob) => blob.size,
            Self::Masked(masked) => masked.size,
            Self::Packed(place) => place.size as u64,
        }
    }

    /// Checks the size limit.
    pub fn check(&self) -> Result<(), Rejection> {
        let (size, limit) = match self {
            Self::Inline(text) => (text.len() as u64, INLINE_RESULT_MAX as u64),
            Self::Blob(_) | Self::Masked(_) | Self::Packed(_) => (self.size(), PAYLOAD_MAX),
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
