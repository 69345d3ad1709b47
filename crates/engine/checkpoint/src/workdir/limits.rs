//! Fits the working directory's changes into a version. Programs also use that directory as scratch
//! space, so an excess is left out, with a warning, and never fails a save.

use std::collections::BTreeMap;

use prism_blobs::{MAX_DIRECTORY_BYTES, MAX_ENTRIES, WORKDIR_CHANGES, WORKDIR_ORIGINALS};
use rustix::fs::FileType;

use super::ChangedFile;
use crate::scan::{ListedFile, MAX_NAME_BYTES, join};

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct VersionSize {
    bytes: u64,
    entries: usize,
    name_bytes: usize,
}

impl VersionSize {
    pub(super) fn with(mut self, files: &[ListedFile]) -> Self {
        for file in files {
            if file.stamp.file_type() == FileType::RegularFile {
                self.bytes = self.bytes.saturating_add(file.stamp.size);
            }
            self.entries += 1;
            self.name_bytes += file.name_bytes();
        }
        self
    }

    pub(super) fn fits(self) -> bool {
        self.bytes <= MAX_DIRECTORY_BYTES
            && self.entries <= MAX_ENTRIES
            && self.name_bytes <= MAX_NAME_BYTES
    }
}

/// Adds whole top-level entries, smallest first: half of `node_modules` is worse than none.
pub(crate) fn add_changes(listing: &mut Vec<ListedFile>, changes: Vec<ChangedFile>) {
    let mut groups: BTreeMap<Vec<u8>, Vec<ListedFile>> = BTreeMap::new();
    for ChangedFile { mut file, original } in changes {
        let top = file.path.split(|byte| *byte == b'/').next();
        let group = groups.entry(top.unwrap_or_default().to_vec()).or_default();
        file.path = join(WORKDIR_CHANGES, &file.path);
        group.push(file);
        group.extend(original.map(|digest| {
            ListedFile::synthetic(
                join(WORKDIR_ORIGINALS, digest.to_string().as_bytes()),
                Some(b"."),
            )
        }));
    }
    let mut groups = Vec::from_iter(groups.into_values());
    groups.sort_by_cached_key(|group| VersionSize::default().with(group));
    let roots =
        [WORKDIR_CHANGES, WORKDIR_ORIGINALS].map(|name| ListedFile::synthetic(name.to_vec(), None));
    let (before, mut size) = (
        listing.len(),
        VersionSize::default().with(listing).with(&roots),
    );
    for group in groups {
        let larger = size.with(&group);
        if larger.fits() {
            size = larger;
            listing.extend(group);
        }
    }
    if listing.len() > before {
        listing.extend(roots);
        listing.sort_unstable_by(|a, b| a.path.cmp(&b.path));
    }
}
