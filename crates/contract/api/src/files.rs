//! Files and snapshots of a sandbox on the wire.

use prism_types::{SandboxId, TimeMs};

words! {
    /// Which output.
    pub enum Stream {
        /// Standard output.
        Stdout = "stdout",
        /// Standard error.
        Stderr = "stderr",
    }

    /// What a path is.
    pub enum FileType {
        /// A regular file.
        File = "file",
        /// A directory.
        Dir = "dir",
        /// A symbolic link.
        Symlink = "symlink",
        /// Anything else.
        Other = "other",
    }
}

wire! {
    /// An entry of a directory.
    pub struct FileEntryView {
        /// Its name.
        pub name: String,
        /// What it is.
        pub kind: FileType,
        /// Size in bytes.
        pub size: u64,
        /// Permission bits.
        pub mode: u32,
        /// The same as `PUT` takes them.
        pub mode_octal: Option<String>,
        /// Last change of its content.
        pub modified: TimeMs,
        /// Where a symbolic link points.
        pub target: Option<String>,
    }

    /// Entries of a directory, by name.
    pub struct FileList {
        /// The path that was asked for.
        pub path: String,
        /// Its entries; the one entry of a file.
        pub entries: Vec<FileEntryView>,
    }

    /// A file that was written, or a directory that was made.
    pub struct Written {
        /// Where.
        pub path: String,
        /// Bytes.
        pub bytes: u64,
    }

    /// A saved file system.
    pub struct SnapshotView {
        /// Its id, to start sandboxes from.
        pub id: String,
        /// The sandbox it was made of.
        pub sandbox: SandboxId,
        /// Size in bytes.
        pub bytes: u64,
        /// Number of entries.
        pub files: u64,
        /// When.
        pub created: TimeMs,
        /// Its name, unique in its namespace.
        pub name: Option<String>,
        /// Whose it is.
        pub namespace: Option<String>,
        /// The node that has it.
        pub node: Option<String>,
    }

    /// The far end of a channel into a sandbox; exactly one field is given.
    #[request]
    pub struct ChannelOpen {
        /// A connection to this port of its loopback.
        pub connect: Option<u16>,
        /// Listens on this port of its loopback.
        pub listen: Option<u16>,
        /// The next connection to the channel with this id, which listens.
        pub accept: Option<String>,
        /// Sends these paths or patterns as a tar archive.
        pub pack: Option<Vec<String>>,
        /// Unpacks a tar archive at this path.
        pub unpack: Option<String>,
    }

    /// An open channel.
    pub struct ChannelView {
        /// Its id; `null` when no connection came to accept within 5 s.
        pub id: Option<String>,
    }

    /// What a channel took.
    pub struct ChannelTaken {
        /// Bytes; fewer than were sent if its far end is slow, and the rest is to be sent again.
        pub bytes: u64,
    }
}
