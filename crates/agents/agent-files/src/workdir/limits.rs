//! Fits the working directory's changes into a version. Programs also use that directory as scratch
//! space, so new files that do not fit are left out, with a warning. Saved files never are.

use std::collections::BTreeMap;

use prism_agent_blobs::{MAX_DIRECTORY_BYTES, MAX_ENTRIES, WORKDIR_CHANGES, WORKDIR_ORIGINALS};
use prism_safe_files::walk::join;
use rustix::fs::FileType;
use serde::{Deserialize, Serialize};

use super::ChangedFile;
use crate::error::Result;
use crate::scan::{ListedFile, MAX_NAME_BYTES, limit_error};

/// The whole of a limit, as a value of [`VersionSize::share`].
const FULL: u64 = 1 << 30;
/// New files leave some room for the saved ones to grow.
const NEW_FILES_MAX: u64 = FULL / 20 * 19;

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct VersionSize {
    pub(crate) bytes: u64,
    pub(crate) entries: usize,
    pub(crate) name_bytes: usize,
}

impl VersionSize {
    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_add(other.bytes),
            entries: self.entries + other.entries,
            name_bytes: self.name_bytes + other.name_bytes,
        }
    }

    /// `part` must be included.
    pub(crate) fn minus(self, part: Self) -> Self {
        Self {
            bytes: self.bytes - part.bytes,
            entries: self.entries - part.entries,
            name_bytes: self.name_bytes - part.name_bytes,
        }
    }

    /// Whether a version of this size leaves no new file out.
    pub(crate) fn admits_new_files(self) -> bool {
        self.share() <= NEW_FILES_MAX
    }

    pub(crate) fn with<'a>(mut self, files: impl IntoIterator<Item = &'a ListedFile>) -> Self {
        for file in files {
            if file.stamp.file_type() == FileType::RegularFile {
                self.bytes = self.bytes.saturating_add(file.stamp.size);
            }
            self.entries += 1;
            self.name_bytes += file.name_bytes();
        }
        self
    }

    fn with_changes(self, changes: &[ListedChange]) -> Self {
        self.with(changes.iter().flat_map(|change| &change.entries))
    }

    /// How much of the nearest limit this uses.
    fn share(self) -> u64 {
        let of = |used: u64, limit: u64| used.saturating_mul(FULL).div_ceil(limit);
        of(self.bytes, MAX_DIRECTORY_BYTES)
            .max(of(self.entries as u64, MAX_ENTRIES as u64))
            .max(of(self.name_bytes as u64, MAX_NAME_BYTES as u64))
    }
}

/// A path in the working directory, and the entries that record it in a version.
struct ListedChange {
    path: Vec<u8>,
    is_edit: bool,
    entries: Vec<ListedFile>,
}

impl ListedChange {
    fn new(
        ChangedFile {
            mut file,
            original,
            marker,
            ..
        }: ChangedFile,
    ) -> Self {
        let path = file.path;
        file.path = join(WORKDIR_CHANGES, &path);
        let mut entries = vec![file];
        entries.extend(marker);
        entries.extend(original.map(|digest| {
            let marker = join(WORKDIR_ORIGINALS, digest.to_string().as_bytes());
            ListedFile::synthetic(marker, Some(b"."))
        }));
        Self {
            path,
            is_edit: original.is_some(),
            entries,
        }
    }
}

type Subtree = (Vec<u8>, Vec<ListedChange>);

fn share(changes: &[ListedChange]) -> u64 {
    VersionSize::default().with_changes(changes).share()
}

/// Groups the changes inside a directory by its entries, largest first.
fn split(directory: &[u8], changes: Vec<ListedChange>) -> Vec<Subtree> {
    let mut groups = BTreeMap::<Vec<u8>, Vec<ListedChange>>::new();
    for change in changes {
        let path = &change.path;
        let end = (directory.len() + 1..path.len()).find(|at| path[*at] == b'/');
        let entry = path[..end.unwrap_or(path.len())].to_vec();
        groups.entry(entry).or_default().push(change);
    }
    let mut groups = Vec::from_iter(groups);
    groups.sort_by_cached_key(|(_, group)| std::cmp::Reverse(share(group)));
    groups
}

/// Adds whole subtrees, smallest first, and returns those that are left out. A directory is divided
/// only if it has edits or a few entries cause its size: half of `node_modules` is worse than none.
fn add_new(
    listing: &mut Vec<ListedFile>,
    mut size: VersionSize,
    changes: Vec<ListedChange>,
) -> Vec<Vec<u8>> {
    let (mut pending, mut left_out) = (split(b"", changes), Vec::new());
    while let Some((path, mut changes)) = pending.pop() {
        if size.with_changes(&changes).share() > NEW_FILES_MAX {
            let (total, has_edits) = (share(&changes), changes.iter().any(|change| change.is_edit));
            let (own, inside): (Vec<_>, Vec<_>) =
                changes.into_iter().partition(|change| change.path == path);
            let parts = split(&path, inside);
            let divides = parts
                .first()
                .is_some_and(|(_, largest)| has_edits || share(largest) > total / 4);
            if !divides || size.with_changes(&own).share() > NEW_FILES_MAX {
                left_out.push(path);
                continue;
            }
            pending.extend(parts);
            changes = own;
        }
        size = size.with_changes(&changes);
        listing.extend(changes.into_iter().flat_map(|change| change.entries));
    }
    left_out
}

/// Returns the paths whose new contents are left out. `unlisted` is the rest of the version.
pub(crate) fn add_changes(
    listing: &mut Vec<ListedFile>,
    unlisted: VersionSize,
    changes: Vec<ChangedFile>,
) -> Result<Vec<Vec<u8>>> {
    let (before, mut new) = (listing.len(), Vec::new());
    for change in changes {
        match change.was_saved {
            true => listing.extend(ListedChange::new(change).entries),
            false => new.push(ListedChange::new(change)),
        }
    }
    let roots =
        [WORKDIR_CHANGES, WORKDIR_ORIGINALS].map(|name| ListedFile::synthetic(name.to_vec(), None));
    let size = unlisted.with(listing.iter().chain(&roots));
    // The capture checks the bytes, and counts hard links once.
    if listing.len() > before && (size.entries > MAX_ENTRIES || size.name_bytes > MAX_NAME_BYTES) {
        return Err(limit_error(
            "too many files, counting those saved from the working directory",
        ));
    }
    let left_out = add_new(listing, size, new);
    if listing.len() > before {
        listing.extend(roots);
        listing.sort_unstable_by(|a, b| a.path.cmp(&b.path));
    }
    Ok(left_out)
}
