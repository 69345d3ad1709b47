//! Batches of content chunks for uploads. They combine small files, split large ones and allow resuming.

use serde::{Deserialize, Serialize};

use crate::is_digest;

/// Bytes in a batch.
pub const BATCH_BYTES: u64 = 2 << 20;
/// Pieces in a batch.
pub const BATCH_PIECES: usize = 256;

/// A part of a content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ContentRange {
    /// Of the whole.
    pub sha256: String,
    /// Of the whole.
    pub size: u64,
    /// Where it begins.
    pub offset: u64,
    /// Its bytes.
    pub length: u64,
}

impl ContentRange {
    /// All of a content from an offset on.
    pub fn rest(sha256: &str, size: u64, offset: u64) -> Self {
        let offset = offset.min(size);
        Self {
            sha256: sha256.to_owned(),
            size,
            offset,
            length: size - offset,
        }
    }

    /// Cuts and groups them.
    pub fn batches(all: impl IntoIterator<Item = Self>) -> impl Iterator<Item = Vec<Self>> {
        let (mut all, mut cut) = (all.into_iter(), None::<Self>);
        std::iter::from_fn(move || {
            let (mut batch, mut room) = (Vec::new(), BATCH_BYTES);
            while room > 0
                && batch.len() < BATCH_PIECES
                && let Some(mut piece) = cut.take().or_else(|| all.next())
            {
                if piece.length > room {
                    cut = Some(Self {
                        offset: piece.offset + room,
                        length: piece.length - room,
                        ..piece.clone()
                    });
                    piece.length = room;
                }
                room -= piece.length;
                batch.push(piece);
            }
            (!batch.is_empty()).then_some(batch)
        })
    }

    /// The bytes of a batch, if each piece is a part of its content.
    pub fn checked_length(batch: &[Self]) -> Option<u64> {
        batch.iter().try_fold(0_u64, |sum, piece| {
            let is_part =
                is_digest(&piece.sha256) && piece.offset.checked_add(piece.length)? <= piece.size;
            sum.checked_add(piece.length)
                .filter(|_| is_part && batch.len() <= BATCH_PIECES)
        })
    }
}
