//! The paged form of a manifest, in which a save stores only the pages that it changes.
//!
//! A page holds neighbouring entries of the sorted list, so a small directory lies within one or
//! two. The version's blob lists the pages. Versions share equal pages, also between agents.

use std::collections::HashSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::manifest::{decode_list, invalid, is_path};
use crate::{
    BlobError, BlobRef, FileContent, MAX_BLOB_BYTES, MAX_DIRECTORY_BYTES, MAX_ENTRIES, Manifest,
    ManifestEntry, Object, ObjectId, split,
};

/// The average number of entries in a page. It balances a page's size with that of the page list.
pub const PAGE_ENTRIES: usize = 128;

const LIST_FORMAT: u8 = 2;
const PAGE_FORMAT: u8 = 3;
/// Enough for the most entries if each is a hard link to the longest path.
const PAGES_BYTES_MAX: u64 = 4 * MAX_BLOB_BYTES as u64;

/// An entry whose hard link names a path, because an index would change with earlier pages.
pub type PageEntry = ManifestEntry<Vec<u8>>;

/// A page and its totals, from which the leader checks limits without reading the page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PageRef {
    /// The encoded entries.
    pub blob: BlobRef,
    entries: u64,
    file_bytes: u64,
    /// Leaves out holes.
    pub(crate) stored_bytes: u64,
}

/// Whether a page begins at this path. The answer depends on nothing else, so adding or removing
/// an entry moves no other boundary.
pub fn starts_page(path: &[u8]) -> bool {
    usize::from(ObjectId::of(path).0[0]).is_multiple_of(PAGE_ENTRIES)
}

fn total(values: impl Iterator<Item = u64>) -> u64 {
    values.fold(0, u64::saturating_add)
}

impl PageRef {
    fn new(blob: BlobRef, entries: &[&PageEntry]) -> Self {
        let files = || entries.iter().filter_map(|entry| entry.content());
        Self {
            blob,
            entries: entries.len() as u64,
            file_bytes: total(files().map(|file| file.size)),
            stored_bytes: total(files().map(FileContent::stored_bytes)),
        }
    }

    /// Encodes sorted entries as a page, and returns its objects.
    ///
    /// # Errors
    /// `Invalid` if the page exceeds a blob.
    pub fn encode(entries: &[&PageEntry]) -> Result<(Self, Vec<Object>), BlobError> {
        let bytes = postcard::serialize_with_flavor(entries, vec![PAGE_FORMAT])
            .expect("lists and numbers always encode");
        let (blob, objects) = split(bytes.into())?;
        Ok((Self::new(blob, entries), objects))
    }

    /// Decodes this page's blob. Only [`Manifest::from_pages`] checks entries against each other.
    ///
    /// # Errors
    /// `Invalid`.
    pub fn decode(&self, bytes: &[u8]) -> Result<Vec<PageEntry>, BlobError> {
        let entries: Vec<PageEntry> = decode_list(PAGE_FORMAT, bytes)?;
        let is_valid =
            |entry: &PageEntry| entry.is_well_formed(|first| is_path(first) && *first < entry.path);
        if !entries.iter().all(is_valid)
            || !entries.is_sorted_by(|a, b| a.path < b.path)
            || Self::new(self.blob, &Vec::from_iter(&entries)) != *self
        {
            return Err(invalid("a page is malformed"));
        }
        Ok(entries)
    }

    /// Encodes the blob of a version that has these pages. It needs data format 5.
    pub fn encode_list(pages: &[Self]) -> Bytes {
        postcard::serialize_with_flavor(pages, vec![LIST_FORMAT])
            .expect("lists and numbers always encode")
            .into()
    }
}

/// The chunks of a page's files.
pub(crate) fn chunks_of(entries: &[PageEntry]) -> HashSet<ObjectId> {
    let files = entries.iter().filter_map(ManifestEntry::content);
    files.flat_map(FileContent::objects).collect()
}

/// The content of a version's blob.
#[derive(Debug)]
pub enum VersionBlob {
    /// All entries.
    Whole(Manifest),
    /// The pages, in order.
    Paged(Vec<PageRef>),
}

impl VersionBlob {
    /// Decodes either form, and checks the limits.
    ///
    /// # Errors
    /// `Invalid`.
    pub fn decode(bytes: &[u8]) -> Result<Self, BlobError> {
        if bytes.first() != Some(&LIST_FORMAT) {
            return Manifest::decode(bytes).map(Self::Whole);
        }
        let pages: Vec<PageRef> = decode_list(LIST_FORMAT, bytes)?;
        let sum = |value: fn(&PageRef) -> u64| total(pages.iter().map(value));
        if sum(|page| page.entries) > MAX_ENTRIES as u64
            || sum(|page| page.file_bytes.max(page.stored_bytes)) > MAX_DIRECTORY_BYTES
            || sum(|page| page.blob.size) > PAGES_BYTES_MAX
        {
            return Err(invalid("it is too large"));
        }
        Ok(Self::Paged(pages))
    }

    pub(crate) fn pages(&self) -> &[PageRef] {
        match self {
            Self::Whole(_) => &[],
            Self::Paged(pages) => pages,
        }
    }

    pub(crate) fn stored_bytes(&self) -> u64 {
        match self {
            Self::Whole(manifest) => manifest.stored_bytes(),
            Self::Paged(pages) => total(pages.iter().map(|page| page.stored_bytes)),
        }
    }
}

/// Groups pages so that the heads of each group's blobs fit in one message.
pub fn page_batches(pages: &[PageRef]) -> Vec<&[PageRef]> {
    crate::batches(pages, |page| {
        page.blob.size.min(crate::OBJECT_BYTES as u64) as usize
    })
}

impl Manifest {
    /// Converts sorted entries. A hard link without its file becomes invalid.
    pub fn from_entries(entries: &[&PageEntry]) -> Self {
        let position = |path: &Vec<u8>| entries.binary_search_by(|entry| entry.path.cmp(path));
        let resolve = |path: &Vec<u8>| position(path).map_or(u32::MAX, |at| at as u32);
        Self {
            entries: Vec::from_iter(entries.iter().map(|entry| entry.map_link(resolve))),
        }
    }

    /// Joins the entries of all pages, with the checks of [`Self::decode`].
    ///
    /// # Errors
    /// `Invalid`.
    pub fn from_pages(entries: &[PageEntry]) -> Result<Self, BlobError> {
        Self::from_entries(&Vec::from_iter(entries)).validated()
    }

    /// The entries of a valid manifest, as pages store them.
    pub fn page_entries(&self) -> impl Iterator<Item = PageEntry> {
        let path = |at: &u32| self.entries[*at as usize].path.clone();
        self.entries.iter().map(move |entry| entry.map_link(path))
    }
}
