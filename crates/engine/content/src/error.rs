//! Typed payloads of this crate's I/O errors.

use std::{fmt, io};

/// Received content does not match the digest under which it was sent.
#[derive(Debug)]
pub struct DigestMismatch(pub(crate) String);

impl DigestMismatch {
    /// Whether `error` reports a digest mismatch.
    pub fn is_cause_of(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|inner| inner.is::<Self>())
    }
}

impl fmt::Display for DigestMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Released clients search this message for `sha256:DIGEST`.
        write!(
            f,
            "the data received for sha256:{} does not match that digest",
            self.0
        )
    }
}

impl std::error::Error for DigestMismatch {}
