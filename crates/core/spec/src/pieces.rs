//! Batches of content chunks for uploads. They combine small files, split large ones and allow resuming.

use serde::{Deserialize, Serialize};

use crate::is_digest;

/// Maximum number of bytes in a batch.
pub const BATCH_BYTES: u64 = 2 << 20;
/// Maximum number of ranges in a batch.
pub const BATCH_PIECES: usize = 256;

/// A byte range of a file's content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ContentRange {
    /// SHA-256 of the complete content.
    pub sha256: String,
    /// Size of the complete content, in bytes.
    pub size: u64,
    /// Start of the range, in bytes.
    pub offset: u64,
    /// Length of the range, in bytes.
    pub length: u64,
}

impl ContentRange {
    /// Returns the range from `offset` to the end of the content.
    pub fn rest(sha256: &str, size: u64, offset: u64) -> Self {
        let offset = offset.min(size);
        Self {
            sha256: sha256.to_owned(),
            size,
            offset,
            length: size - offset,
        }
    }

    /// Groups ranges into batches, splitting only those that are larger than a batch.
    pub fn batches(ranges: impl IntoIterator<Item = Self>) -> impl Iterator<Item = Vec<Self>> {
        let (mut ranges, mut remainder) = (ranges.into_iter(), None::<Self>);
        std::iter::from_fn(move || {
            let (mut batch, mut bytes_left) = (Vec::new(), BATCH_BYTES);
            while bytes_left > 0
                && batch.len() < BATCH_PIECES
                && let Some(mut piece) = remainder.take().or_else(|| ranges.next())
            {
                // A whole file is cheaper to store than its chunks.
                if piece.length > bytes_left && piece.length <= BATCH_BYTES {
                    remainder = Some(piece);
                    break;
                }
                if piece.length > bytes_left {
                    remainder = Some(Self {
                        offset: piece.offset + bytes_left,
                        length: piece.length - bytes_left,
                        ..piece.clone()
                    });
                    piece.length = bytes_left;
                }
                bytes_left -= piece.length;
                batch.push(piece);
            }
            (!batch.is_empty()).then_some(batch)
        })
    }

    /// Returns a batch's total length, or `None` if a range is invalid or there are too many.
    pub fn checked_length(batch: &[Self]) -> Option<u64> {
        batch.iter().try_fold(0_u64, |sum, piece| {
            let is_valid =
                is_digest(&piece.sha256) && piece.offset.checked_add(piece.length)? <= piece.size;
            sum.checked_add(piece.length)
                .filter(|_| is_valid && batch.len() <= BATCH_PIECES)
        })
    }
}
