//! SHA-256 digests.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::{Reason, Rejection};

/// A SHA-256 digest. It prints and parses as hex, and is serialised as four integers to save space.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(from = "[u64; 4]", into = "[u64; 4]")]
pub struct Digest(pub [u8; 32]);

impl Digest {
    /// Hashes `bytes`.
    pub fn of(bytes: &[u8]) -> Self {
        Self(Sha256::digest(bytes).into())
    }

    /// The first 64 bits: enough to compare two requests for the same name.
    pub fn short(self) -> u64 {
        <[u64; 4]>::from(self)[0]
    }
}

impl From<Digest> for [u64; 4] {
    fn from(digest: Digest) -> Self {
        std::array::from_fn(|i| u64::from_be_bytes(digest.0.as_chunks().0[i]))
    }
}

impl From<[u64; 4]> for Digest {
    fn from(words: [u64; 4]) -> Self {
        Self(std::array::from_fn(|i| words[i / 8].to_be_bytes()[i % 8]))
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl FromStr for Digest {
    type Err = Rejection;

    fn from_str(hex: &str) -> Result<Self, Rejection> {
        let invalid = || Rejection::new(Reason::Invalid, "a SHA-256 digest has 64 hex digits");
        if hex.len() != 64 {
            return Err(invalid());
        }
        let mut bytes = [0; 32];
        for (i, digit) in hex.chars().enumerate() {
            bytes[i / 2] = bytes[i / 2] << 4 | digit.to_digit(16).ok_or_else(invalid)? as u8;
        }
        Ok(Self(bytes))
    }
}
