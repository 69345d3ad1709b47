//! Replaces secrets with one asterisk per byte, also in a body that arrives in chunks.

use std::mem::take;
use std::rc::Rc;

use bytes::Bytes;
use memchr::memmem::Finder;

/// A longer secret is found in pieces of this size.
pub(crate) const PATTERN_BYTES_MAX: usize = 2 << 10;

pub(crate) struct Mask(Vec<Finder<'static>>);

impl Mask {
    pub(crate) fn new(secrets: &[Vec<u8>]) -> Self {
        let mut finders = Vec::new();
        for pattern in prism_types::secret_patterns(secrets) {
            // The last piece overlaps the one before, because a short one would match by chance.
            let last = pattern.len().saturating_sub(PATTERN_BYTES_MAX);
            for start in (0..last).step_by(PATTERN_BYTES_MAX).chain([last]) {
                let end = pattern.len().min(start + PATTERN_BYTES_MAX);
                finders.push(Finder::new(&pattern[start..end]).into_owned());
            }
        }
        Self(finders)
    }

    pub(crate) fn is_in(&self, data: &[u8]) -> bool {
        self.0.iter().any(|it| it.find(data).is_some())
    }

    pub(crate) fn apply(&self, data: &mut [u8]) {
        let mut found = Vec::new();
        for secret in &self.0 {
            found.extend(
                secret
                    .find_iter(data)
                    .map(|at| at..at + secret.needle().len()),
            );
        }
        for range in found {
            data[range].fill(b'*');
        }
    }

    /// The length of `data` without an end that further bytes could turn into a secret.
    fn safe_length(&self, data: &[u8]) -> usize {
        let starts = self.0.iter().map(Finder::needle).filter_map(|secret| {
            let from = data.len().saturating_sub(secret.len() - 1);
            let mut candidates = memchr::memchr_iter(secret[0], &data[from..]).map(|at| from + at);
            candidates.find(|at| secret.starts_with(&data[*at..]))
        });
        starts.min().unwrap_or(data.len())
    }
}

/// Masks a body without changing its length.
pub(crate) struct StreamMask {
    mask: Rc<Mask>,
    held: Vec<u8>,
}

impl StreamMask {
    pub(crate) fn new(mask: Rc<Mask>) -> Self {
        Self {
            mask,
            held: Vec::new(),
        }
    }

    pub(crate) fn pass(&mut self, chunk: Bytes, is_last: bool) -> Bytes {
        let is_plain = self.held.is_empty()
            && !self.mask.is_in(&chunk)
            && self.mask.safe_length(&chunk) == chunk.len();
        if is_plain {
            return chunk;
        }
        let mut data = take(&mut self.held);
        data.extend_from_slice(&chunk);
        self.mask.apply(&mut data);
        if !is_last {
            self.held = data.split_off(self.mask.safe_length(&data));
        }
        data.into()
    }
}
