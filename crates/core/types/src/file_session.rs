//! The protocol for file operations inside a running sandbox, carried by
//! [`Endpoint::Files`](crate::Endpoint::Files) channels.
//!
//! A frame is a 32-bit big-endian length and that many bytes. Calls and replies are JSON frames.
//! File contents are raw frames, followed by an empty one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Maximum payload of a frame, in bytes.
pub const FRAME_MAX: usize = 1 << 20;

/// Prefixes a payload of at most [`FRAME_MAX`] bytes with its length.
pub fn frame(payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap_or(u32::MAX);
    [&length.to_be_bytes(), payload].concat()
}

/// Determines the resources that a node gives a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SessionKind {
    /// Any action that neither stores file contents nor watches.
    Basic,
    /// Also writes and moves files. The node first measures the sandbox's free disk space.
    Write,
    /// Also watches a directory, and may be idle for longer.
    Watch,
}

/// One request in a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileCall {
    /// The user who owns new files, and whose home `~` and relative paths start from.
    pub user: String,
    /// The path to act on.
    pub path: String,
    /// The operation.
    pub action: FileAction,
}

/// An operation. Any of its replies can be [`FileReply::Error`], which is then the last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum FileAction {
    /// Replies with an entry.
    Stat,
    /// Replies with entries in depth-first order, then `Done`.
    List {
        /// Number of directory levels.
        depth: u32,
    },
    /// Creates a directory and its parents. Replies with an entry.
    MakeDir,
    /// Renames the path, creating parent directories. Replies with an entry.
    Move {
        /// The new path.
        to: String,
    },
    /// Removes a file or tree if it exists. Replies with `Done`.
    Remove,
    /// Replies with an entry, the contents and `Done`.
    Read {
        /// The first byte to send.
        offset: u64,
    },
    /// Writes the contents that follow in place. Replies with an entry.
    Write {
        /// Existing attributes whose names start with this are removed.
        clear_attributes: Option<String>,
        /// Extended attributes to set, without the `user.` prefix.
        attributes: BTreeMap<String, String>,
    },
    /// Replies with `Done` once the watch is active. The session then carries only events.
    Watch(WatchOptions),
    /// Replies with `Done`. The session then carries only [POSIX calls](crate::posix_files).
    Posix {
        /// New files belong to the owner of their directory instead of the call's user.
        inherit_owner: bool,
    },
}

/// Settings of a directory watch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct WatchOptions {
    /// Includes subdirectories.
    pub recursive: bool,
    /// Attaches an entry to the events of paths that still exist.
    pub entries: bool,
    /// Holds events until the client sends an empty frame, then replies with them and `Done`.
    pub polled: bool,
    /// Accepts network file systems, where changes by other hosts cause no events.
    pub allow_remote: bool,
}

/// A reply to a [`FileCall`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileReply {
    /// The action succeeded.
    Done,
    /// Metadata of a path.
    Entry(PathInfo),
    /// A change in a watched directory.
    Event(FileEvent),
    /// The action failed.
    Error(FileFailure),
}

/// Metadata of a path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathInfo {
    /// Absolute path, with invalid UTF-8 replaced.
    pub path: String,
    /// `st_mode`, including the file type. For a symbolic link that resolves, the target's.
    pub mode: u32,
    /// Size in bytes.
    pub size: u64,
    /// Name or number of the owner.
    pub owner: String,
    /// Name or number of the group.
    pub group: String,
    /// Modification time, in Unix seconds and nanoseconds.
    pub modified: (i64, i32),
    /// The resolved path of a symbolic link, or the link's own path if it does not resolve.
    pub target: Option<String>,
    /// Extended attributes that hold text, without the `user.` prefix.
    pub attributes: BTreeMap<String, String>,
}

/// A change in a watched directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileEvent {
    /// Path relative to the watched directory.
    pub name: String,
    /// Type of change.
    pub change: FileChange,
    /// See [`WatchOptions::entries`].
    pub entry: Option<PathInfo>,
}

/// Type of a [`FileEvent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileChange {
    /// Created, or renamed to this name.
    Create,
    /// The contents changed.
    Write,
    /// Removed.
    Remove,
    /// Renamed from this name.
    Rename,
    /// The metadata changed.
    Chmod,
}

/// A failed action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileFailure {
    /// The machine-readable cause.
    pub kind: FileFailureKind,
    /// The human-readable message.
    pub message: String,
}

/// Cause of a [`FileFailure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileFailureKind {
    /// The path does not exist.
    NotFound,
    /// The directory already exists.
    Exists,
    /// The sandbox has no such user.
    UnknownUser,
    /// The disk is full.
    NoSpace,
    /// Any other cause.
    Invalid,
}
