//! Copies files into and out of sandboxes as tar streams. Sender diagnostics travel as global PAX
//! comments, which other tar readers ignore.

mod pack;
mod patterns;
mod place;
mod steady;
pub(crate) mod times;
mod unpack;

use std::io;
use std::path::Path;

pub use pack::pack;
pub(crate) use patterns::expand_all;
pub(crate) use steady::FixedSizeReader;
pub use unpack::{Target, unpack};

/// Comment: more than one thing follows, so the target is a folder.
const SEVERAL: &str = "several";
/// Comment: what cannot be copied by its nature.
const LEFT_OUT: &str = "left out: ";
/// Comment: what could not be read.
const FAILED: &str = "failed: ";
/// Comment: the file just before is not whole, and must not be kept.
const TORN: &str = "torn: ";

/// What a copy came to.
#[derive(Debug, Default)]
pub struct CopySummary {
    /// Files and links.
    pub files: u64,
    /// Bytes in them.
    pub bytes: u64,
    /// Sockets, pipes and devices.
    pub left_out: Vec<String>,
    /// What should have been copied and was not, each with its cause.
    pub failed: Vec<String>,
    /// Those that the target did not take, as for a name that another kind of thing has: the sender knows nothing of them.
    pub clashes: Vec<String>,
}

/// The error with the path that it is about.
pub(crate) fn about(path: &Path, e: impl Into<io::Error>) -> io::Error {
    let e = e.into();
    io::Error::new(e.kind(), format!("{}: {e}", path.display()))
}
