//! Random access to files in a [file session](crate::file_session), as SFTP needs it.
//!
//! Each call is a JSON frame and a data frame. So is its reply, a [`PosixResult`]. Only writes and
//! the replies to reads have data. A failed call does not end the session.

use serde::{Deserialize, Serialize};

/// Maximum bytes in one read or write.
pub const DATA_MAX: usize = 512 << 10;

/// The reply to a [`PosixCall`].
pub type PosixResult = Result<PosixReply, PosixError>;

/// A file operation. Relative paths start at the user's home, and `u64` is a handle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "each call's comment describes its fields")]
pub enum PosixCall {
    /// Opens a regular file and returns a handle.
    Open { path: String, options: OpenFlags },
    /// Opens a directory and returns a handle.
    OpenDir(String),
    /// Releases a handle.
    Close(u64),
    /// Returns `length` bytes, or fewer at the end of the file or above [`DATA_MAX`].
    Read {
        handle: u64,
        offset: u64,
        length: u32,
    },
    /// Writes all of the call's data.
    Write { handle: u64, offset: u64 },
    /// Returns a directory's next entries, and none at its end.
    ReadDir(u64),
    /// Returns metadata.
    Stat(FileRef),
    /// Changes metadata. Refused for [`FileRef::Link`].
    SetAttributes(FileRef, AttributeChange),
    /// Creates one directory.
    MakeDir { path: String, mode: u32 },
    /// Removes an empty directory.
    RemoveDir(String),
    /// Removes a file or link.
    RemoveFile(String),
    /// Renames a path. Without `replace`, fails if `to` exists.
    Rename {
        from: String,
        to: String,
        replace: bool,
    },
    /// Creates a symbolic link at `path`.
    Symlink { path: String, target: String },
    /// Returns the target of a symbolic link.
    ReadLink(String),
    /// Returns the canonical path. Its last component need not exist.
    RealPath(String),
}

/// Identifies a file or directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileRef {
    /// A path, following a final symbolic link.
    Path(String),
    /// A path, without following a final symbolic link.
    Link(String),
    /// An open file or directory.
    Handle(u64),
}

/// The flags of `open(2)`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenFlags {
    /// Allows reading.
    pub read: bool,
    /// Allows writing.
    pub write: bool,
    /// Writes at the end, whatever the offset.
    pub append: bool,
    /// Discards the contents.
    pub truncate: bool,
    /// Creates a missing file with this mode.
    pub create: Option<u32>,
    /// With `create`, fails if the file exists.
    pub exclusive: bool,
}

/// Metadata to change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttributeChange {
    /// Size in bytes.
    pub size: Option<u64>,
    /// User and group IDs.
    pub owner: Option<(u32, u32)>,
    /// Permission bits. Setuid and setgid bits are refused, except on directories.
    pub mode: Option<u32>,
    /// Access and modification times in Unix seconds.
    pub times: Option<(i64, i64)>,
}

/// The result of `stat(2)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileStat {
    /// Size in bytes.
    pub size: u64,
    /// User and group IDs.
    pub owner: (u32, u32),
    /// `st_mode`, including the file type.
    pub mode: u32,
    /// Access and modification times in Unix seconds.
    pub times: (i64, i64),
}

/// The result of a successful call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PosixReply {
    /// No result besides the data frame.
    Done,
    /// An open file or directory.
    Handle(u64),
    /// Metadata.
    Stat(FileStat),
    /// Names with their metadata. Links are not followed.
    Entries(Vec<(String, FileStat)>),
    /// A path.
    Path(String),
}

/// A failed call, with its message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PosixError {
    /// The path does not exist.
    NotFound(String),
    /// Access is denied, or the file system is read-only.
    Denied(String),
    /// Any other cause.
    Other(String),
}
