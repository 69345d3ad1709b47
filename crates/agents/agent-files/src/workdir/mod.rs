//! Saves what steps change in the program's working directory. The sandbox's root is an overlay, so
//! its upper layer holds exactly the changed files, and the project itself is never copied.

mod changes;
pub(crate) mod deferred;
mod edits;
mod layers;
mod limits;
pub(crate) mod overwritten;
pub(crate) mod replay;
mod restore;
pub(crate) mod staging;

pub(crate) use changes::{ChangedFile, WorkdirState, is_unwatched};
pub use layers::RootLayout;
pub(crate) use limits::{VersionSize, add_changes};
pub(crate) use restore::{remove, restore};

/// A version records a deleted file as a link with this target, which every release can read.
const DELETED: &[u8] = b"(deleted by the agent)";
