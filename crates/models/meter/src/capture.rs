//! Keeps the head and tail of a body for its record.

use std::collections::VecDeque;
use std::path::Path;
use std::{fs, io};

use prism_types::model::CallBodies;

use crate::mask::{Mask, PATTERN_BYTES_MAX};

/// The most text that a record keeps of a request, and of a response.
pub const KEPT_BYTES_MAX: usize = 64 << 10;
const GAP: &str = "\n[...]\n";
const PART_BYTES: usize = (KEPT_BYTES_MAX - GAP.len()) / 2;
/// A secret that straddles a cut must be whole when it is masked.
const WINDOW_BYTES: usize = PART_BYTES + PATTERN_BYTES_MAX;

#[derive(Default)]
pub(crate) struct Capture {
    head: Vec<u8>,
    tail: VecDeque<u8>,
    has_gap: bool,
}

impl Capture {
    pub(crate) fn of(body: &[u8]) -> Self {
        let mut capture = Self::default();
        capture.add(body);
        capture
    }

    pub(crate) fn add(&mut self, bytes: &[u8]) {
        let (head, tail) = bytes.split_at(bytes.len().min(WINDOW_BYTES - self.head.len()));
        self.head.extend_from_slice(head);
        if tail.is_empty() {
            return;
        }
        self.head.shrink_to_fit();
        self.tail.reserve_exact(WINDOW_BYTES - self.tail.len());
        let excess = (self.tail.len() + tail.len()).saturating_sub(WINDOW_BYTES);
        self.has_gap |= excess > 0;
        self.tail.drain(..excess.min(self.tail.len()));
        self.tail
            .extend(&tail[tail.len().saturating_sub(WINDOW_BYTES)..]);
    }

    /// Returns the masked text, and whether a part is missing.
    fn into_text(self, mask: &Mask) -> (String, bool) {
        let mut data = self.head;
        data.extend(self.tail);
        // What this misses at a gap is within the margins, which are cut off below.
        mask.apply(&mut data);
        let text = String::from_utf8_lossy(&data);
        if !self.has_gap && text.len() <= KEPT_BYTES_MAX {
            return (text.into_owned(), false);
        }
        let head = &text[..text.floor_char_boundary(PART_BYTES)];
        let tail = &text[text.ceil_char_boundary(text.len() - PART_BYTES)..];
        (format!("{head}{GAP}{tail}"), true)
    }
}

/// Masks both bodies for the keys, and for the secrets that the directory has now.
pub(crate) fn masked_bodies(
    [request, response]: [Capture; 2],
    mut secrets: Vec<Vec<u8>>,
    secrets_dir: &Path,
) -> io::Result<CallBodies> {
    for entry in prism_fs::if_found(fs::read_dir(secrets_dir))?
        .into_iter()
        .flatten()
    {
        secrets.extend(prism_fs::if_found(fs::read(entry?.path()))?);
    }
    let mask = Mask::new(&secrets);
    let (request, response) = (request.into_text(&mask), response.into_text(&mask));
    Ok(CallBodies {
        request: request.0,
        response: response.0,
        is_truncated: request.1 || response.1,
    })
}
