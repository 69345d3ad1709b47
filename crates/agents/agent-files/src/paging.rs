//! Encodes and downloads manifests. Of a paged one, a save encodes only the pages that it changes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};

use prism_agent_blobs::{
    BlobError, BlobRef, Manifest, Object, ObjectId, PAGE_ENTRIES, PageEntry, PageRef, VersionBlob,
    page_batches, split, starts_page,
};

use crate::BlobClient;
use crate::index::DirectoryIndex;
use crate::update::IndexUpdate;

/// A version's pages by their first path, which is empty for the first page. A version without
/// pages has an empty table.
pub(crate) type PageTable = BTreeMap<Vec<u8>, PageRef>;

#[derive(Debug)]
pub(crate) struct EncodedVersion {
    pub(crate) blob: BlobRef,
    /// The objects of the blob and of the changed pages.
    pub(crate) objects: Vec<Object>,
    pub(crate) pages: PageTable,
}

pub(crate) fn encode(
    base: &DirectoryIndex,
    update: &IndexUpdate,
    may_page: bool,
) -> Result<EncodedVersion, BlobError> {
    let (mut pages, mut objects) = (PageTable::new(), Vec::new());
    // A short list is one object instead of two, which saves the servers a sync.
    let is_long = base.size().entries + update.0.len() > 2 * PAGE_ENTRIES;
    let bytes = if may_page && is_long {
        pages = unchanged_pages(base, update);
        for start in starts_of_gaps(&base.pages, &pages) {
            let next = pages.range(start.clone()..).next();
            let end = next.map_or(Unbounded, |(path, _)| Excluded(path.clone()));
            let entries = update.entries(base, (Included(start.clone()), end));
            add_pages(start, &entries, &mut pages, &mut objects)?;
        }
        PageRef::encode_list(&Vec::from_iter(pages.values().copied()))
    } else {
        Manifest::from_entries(&update.entries(base, ..)).encode()
    };
    let (blob, own) = split(bytes)?;
    objects.extend(own);
    Ok(EncodedVersion {
        blob,
        objects,
        pages,
    })
}

fn unchanged_pages(base: &DirectoryIndex, update: &IndexUpdate) -> PageTable {
    let mut changed = BTreeSet::new();
    for (path, entry) in update.saved_changes(base) {
        // A page that loses its first entry joins the previous one.
        let count = 1 + usize::from(entry.is_none() && base.pages.contains_key(path));
        let earlier = base.pages.range::<Vec<u8>, _>(..=path).rev();
        changed.extend(earlier.take(count).map(|(start, _)| start));
    }
    let mut pages = base.pages.clone();
    pages.retain(|start, _| !changed.contains(start));
    pages
}

/// The first path of each run of pages that `kept` lacks.
fn starts_of_gaps(all: &PageTable, kept: &PageTable) -> Vec<Vec<u8>> {
    if all.is_empty() {
        return vec![Vec::new()];
    }
    let (mut starts, mut is_in_gap) = (Vec::new(), false);
    for start in all.keys() {
        let was_in_gap = std::mem::replace(&mut is_in_gap, !kept.contains_key(start));
        starts.extend((is_in_gap && !was_in_gap).then(|| start.clone()));
    }
    starts
}

fn add_pages(
    mut start: Vec<u8>,
    mut entries: &[&PageEntry],
    pages: &mut PageTable,
    objects: &mut Vec<Object>,
) -> Result<(), BlobError> {
    loop {
        let starts_next = |entry: &&PageEntry| entry.path != start && starts_page(&entry.path);
        let length = entries.iter().position(starts_next);
        let (own, rest) = entries.split_at(length.unwrap_or(entries.len()));
        let (page, encoded) = PageRef::encode(own)?;
        pages.insert(start, page);
        objects.extend(encoded);
        let Some(next) = rest.first() else {
            return Ok(());
        };
        (start, entries) = (next.path.clone(), rest);
    }
}

/// Downloads and validates a version's manifest.
pub(crate) fn download(
    version: BlobRef,
    blobs: &BlobClient,
) -> Result<(Manifest, PageTable), BlobError> {
    let list = match VersionBlob::decode(&blobs.get(version)?)? {
        VersionBlob::Whole(manifest) => return Ok((manifest, PageTable::new())),
        VersionBlob::Paged(list) => list,
    };
    let (mut entries, mut pages) = (Vec::new(), PageTable::new());
    for batch in page_batches(&list) {
        let ids = Vec::from_iter(batch.iter().map(|page| ObjectId::from(page.blob)));
        for (page, head) in batch.iter().zip(blobs.get_batch(&ids)?) {
            let own = page.decode(&blobs.assemble(page.blob, head.data)?)?;
            if pages.is_empty() {
                pages.insert(Vec::new(), *page);
            } else if let Some(first) = own.first() {
                pages.insert(first.path.clone(), *page);
            }
            entries.extend(own);
        }
    }
    Ok((Manifest::from_pages(&entries)?, pages))
}
