//! Reasons why a session connection closes.

use std::io;

/// Why a connection ended, or did not begin.
#[derive(Debug, thiserror::Error)]
pub enum WireError {
    /// The other end closed it.
    #[error("the other end closed the connection")]
    Closed,
    /// This end has nothing more to say.
    #[error("this end closed the connection")]
    Over,
    /// The stream failed.
    #[error("the connection broke: {0}")]
    Broken(#[from] io::Error),
    /// Nothing came, not even a sign of life.
    #[error("received nothing from the other end for {0} s")]
    Silent(u64),
    /// The other end is none of ours.
    #[error("the other end does not speak this protocol")]
    Stranger,
    /// No version is common to both ends.
    #[error(
        "the other end speaks {}, but this node needs {}; upgrade the older node to within one version of the newer",
        versions(*theirs_min, *theirs_max), versions(*ours_min, *ours_max)
    )]
    Version {
        /// The oldest that the other end speaks.
        theirs_min: u16,
        /// The newest.
        theirs_max: u16,
        /// The oldest that this end speaks.
        ours_min: u16,
        /// The newest.
        ours_max: u16,
    },
    /// What came breaks the protocol.
    #[error("the other end broke the protocol: {0}")]
    Protocol(&'static str),
}

/// `v9`, or `v7–v8`.
pub fn versions(min: u16, max: u16) -> String {
    if min == max {
        format!("v{min}")
    } else {
        format!("v{min}–v{max}")
    }
}
