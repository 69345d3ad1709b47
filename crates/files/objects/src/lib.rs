//! Stores immutable files by digest. A file is synced before it gets its name. Users pin an object
//! with a hard link, so reference counts survive crashes and work across processes.

#![forbid(unsafe_code)]

mod collect;
mod digest;
mod publish;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

pub use collect::{UseTime, pin};
pub use digest::{DigestMismatch, sha256_of, verify, verify_bytes};
pub use publish::start_writeback;

/// The mode of received and adopted objects.
pub const INITIAL_MODE: u32 = 0o600;
/// The file that is locked during a build.
const BUILD_LOCK: &str = "lock";

/// A directory of objects.
#[derive(Clone, Debug)]
pub struct ObjectDir {
    dir: PathBuf,
    use_time: UseTime,
}

impl ObjectDir {
    /// Uses `dir`, without creating it.
    pub fn new(dir: PathBuf, use_time: UseTime) -> Self {
        Self { dir, use_time }
    }

    /// An object's path. Callers validate names that they have not computed.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }
}
