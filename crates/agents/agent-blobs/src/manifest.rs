//! The file list of a directory version: a format byte, then the entries in postcard. A long list
//! is stored in [pages](crate::pages) instead.

use std::collections::HashSet;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{BlobError, OBJECT_BYTES, ObjectId};

/// The most files, directories and links in a version.
pub const MAX_ENTRIES: usize = 20_000;
/// The largest total size of a version's files. Holes count.
pub const MAX_DIRECTORY_BYTES: u64 = 1 << 30;
/// The longest path or link target, as in Linux.
pub const MAX_PATH_BYTES: usize = 4095;
/// Set-ID bits are dropped, because the daemon may restore files as root.
pub const SAVED_MODE_BITS: u32 = 0o1777;
/// The directory of a version that holds the changes to the program's working directory.
pub const WORKDIR_CHANGES: &[u8] = b".prism-work";
/// The directory of a version whose entries are named after the digests of the files that those
/// changes replaced.
pub const WORKDIR_ORIGINALS: &[u8] = b".prism-originals";

const FORMAT: u8 = 1;

/// The contents of a directory version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Sorted by path, so a directory precedes its contents. The root has no entry.
    pub entries: Vec<ManifestEntry>,
}

/// A file, directory or link. `L` identifies the first name of a hard-linked file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestEntry<L = u32> {
    /// Relative to the root, and not always UTF-8.
    pub path: Vec<u8>,
    /// Permission bits.
    pub mode: u32,
    /// Modification time in Unix seconds and nanoseconds.
    pub modified: (i64, u32),
    /// The type and content.
    pub kind: EntryKind<L>,
}

/// The type and content of a [`ManifestEntry`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryKind<L = u32> {
    /// A directory.
    Directory,
    /// A regular file.
    File(FileContent),
    /// A symbolic link and its target, which Prism never follows.
    Symlink(Vec<u8>),
    /// Another name of the earlier file with this index or, in a page, this path.
    HardLink(L),
}

/// The content of a regular file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileContent {
    /// Length in bytes.
    pub size: u64,
    /// One object for every [`OBJECT_BYTES`]. `None` stands for zeros.
    pub chunks: Vec<Option<ObjectId>>,
}

impl FileContent {
    /// The object, offset and length of each chunk that is not all zeros.
    pub fn stored_chunks(&self) -> impl Iterator<Item = (ObjectId, u64, usize)> {
        let offsets = (0..self.size).step_by(OBJECT_BYTES);
        self.chunks.iter().zip(offsets).filter_map(|(id, offset)| {
            let length = (self.size - offset).min(OBJECT_BYTES as u64);
            Some(((*id)?, offset, length as usize))
        })
    }

    /// The chunks that are not all zeros.
    pub fn objects(&self) -> impl Iterator<Item = ObjectId> {
        self.chunks.iter().flatten().copied()
    }

    pub(crate) fn stored_bytes(&self) -> u64 {
        let chunks = self.stored_chunks();
        chunks.map(|(.., length)| length as u64).sum()
    }
}

impl<L> ManifestEntry<L> {
    /// Returns the content of an [`EntryKind::File`].
    pub fn content(&self) -> Option<&FileContent> {
        match &self.kind {
            EntryKind::File(content) => Some(content),
            _ => None,
        }
    }

    /// Returns the target of a symbolic link.
    pub fn link_target(&self) -> Option<&Vec<u8>> {
        match &self.kind {
            EntryKind::Symlink(target) => Some(target),
            _ => None,
        }
    }

    pub(crate) fn map_link<M>(&self, map: impl FnOnce(&L) -> M) -> ManifestEntry<M> {
        ManifestEntry {
            path: self.path.clone(),
            mode: self.mode,
            modified: self.modified,
            kind: match &self.kind {
                EntryKind::Directory => EntryKind::Directory,
                EntryKind::File(content) => EntryKind::File(content.clone()),
                EntryKind::Symlink(target) => EntryKind::Symlink(target.clone()),
                EntryKind::HardLink(first) => EntryKind::HardLink(map(first)),
            },
        }
    }

    pub(crate) fn is_well_formed(&self, is_valid_link: impl FnOnce(&L) -> bool) -> bool {
        let has_valid_kind = match &self.kind {
            EntryKind::Directory => true,
            EntryKind::File(file) => {
                file.chunks.len() as u64 == file.size.div_ceil(OBJECT_BYTES as u64)
            }
            EntryKind::Symlink(target) => is_path(target),
            EntryKind::HardLink(first) => is_valid_link(first),
        };
        let mut names = self.path.split(|byte| *byte == b'/');
        has_valid_kind
            && is_path(&self.path)
            && !names.any(|name| matches!(name, b"" | b"." | b".."))
            && self.mode & !SAVED_MODE_BITS == 0
            && self.modified.1 < 1_000_000_000
    }
}

impl Manifest {
    /// Returns the index of the entry at `path`.
    pub fn position(&self, path: &[u8]) -> Option<usize> {
        self.entries
            .binary_search_by(|entry| entry.path[..].cmp(path))
            .ok()
    }

    /// Returns the regular file at `path`.
    pub fn file(&self, path: &[u8]) -> Option<&FileContent> {
        let at = self.position(path)?;
        match self.entries[at].kind {
            EntryKind::HardLink(first) => self.content(first as usize),
            _ => self.content(at),
        }
    }

    /// Returns the content of the entry with this index, if it is an [`EntryKind::File`].
    pub fn content(&self, at: usize) -> Option<&FileContent> {
        self.entries.get(at)?.content()
    }

    /// The total size of all files, without holes.
    pub fn stored_bytes(&self) -> u64 {
        let files = self.entries.iter().filter_map(ManifestEntry::content);
        files.map(FileContent::stored_bytes).sum()
    }

    /// The chunks of all files.
    pub fn objects(&self) -> HashSet<ObjectId> {
        let files = self.entries.iter().filter_map(ManifestEntry::content);
        files.flat_map(FileContent::objects).collect()
    }

    /// Encodes the manifest.
    pub fn encode(&self) -> Bytes {
        postcard::serialize_with_flavor(self, vec![FORMAT])
            .expect("lists and numbers always encode")
            .into()
    }

    /// Decodes a manifest and checks that restoring it stays within the root and the limits.
    ///
    /// # Errors
    /// `Invalid`.
    pub fn decode(bytes: &[u8]) -> Result<Self, BlobError> {
        let entries = decode_list(FORMAT, bytes)?;
        Self { entries }.validated()
    }

    pub(crate) fn validated(self) -> Result<Self, BlobError> {
        let mut total = 0_u64;
        for (at, entry) in self.entries.iter().enumerate() {
            total = total.saturating_add(entry.content().map_or(0, |file| file.size));
            if total > MAX_DIRECTORY_BYTES {
                return Err(invalid("it is too large"));
            }
            let is_earlier_file =
                |first: &u32| (*first as usize) < at && self.content(*first as usize).is_some();
            if !entry.is_well_formed(is_earlier_file) || !self.has_valid_position(at) {
                return Err(invalid(&format!("entry {at} is malformed")));
            }
        }
        Ok(self)
    }

    fn has_valid_position(&self, at: usize) -> bool {
        let path = &self.entries[at].path;
        let parent = path.rsplitn(2, |byte| *byte == b'/').nth(1);
        let is_directory = |at: usize| self.entries[at].kind == EntryKind::Directory;
        (at == 0 || self.entries[at - 1].path < *path)
            && parent.is_none_or(|parent| self.position(parent).is_some_and(is_directory))
    }
}

pub(crate) fn invalid(why: &str) -> BlobError {
    BlobError::Invalid(format!("the saved directory is invalid: {why}"))
}

/// Decodes a format byte and a list of at most [`MAX_ENTRIES`] items.
pub(crate) fn decode_list<T: DeserializeOwned>(
    format: u8,
    bytes: &[u8],
) -> Result<Vec<T>, BlobError> {
    let Some(body) = bytes.strip_prefix(&[format]) else {
        return Err(invalid("this version of Prism does not know its format"));
    };
    if postcard::from_bytes::<usize>(body).is_ok_and(|count| count > MAX_ENTRIES) {
        return Err(invalid("it has too many files"));
    }
    postcard::from_bytes(body).map_err(|e| invalid(&e.to_string()))
}

pub(crate) fn is_path(path: &[u8]) -> bool {
    (1..=MAX_PATH_BYTES).contains(&path.len()) && !path.contains(&0)
}
