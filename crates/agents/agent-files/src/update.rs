//! The differences between a directory and its index.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeBounds;

use prism_agent_blobs::{EntryKind, PageEntry};
use prism_types::Digest;
use serde::{Deserialize, Serialize};

use crate::index::{DirectoryIndex, IndexedFile};
use crate::scan::{inside, parent};

/// The new state of each path that differs, if only in its stamp. `None` is a removal.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct IndexUpdate(pub(crate) BTreeMap<Vec<u8>, Option<IndexedFile>>);

impl IndexUpdate {
    /// The differences that a version records.
    pub(crate) fn saved_changes<'a>(
        &'a self,
        base: &'a DirectoryIndex,
    ) -> impl Iterator<Item = (&'a Vec<u8>, Option<&'a PageEntry>)> {
        let entry = |file: Option<&'a IndexedFile>| file.map(|file| &file.entry);
        let all = self.0.iter();
        all.map(move |(path, file)| (path, entry(file.as_ref())))
            .filter(move |(path, new)| *new != entry(base.get(path)))
    }

    pub(crate) fn digest(&self, base: &DirectoryIndex) -> Option<Digest> {
        let changes = Vec::from_iter(self.saved_changes(base));
        Some(Digest::of(&postcard::to_vec(&changes).ok()?))
    }

    /// The sorted entries that a range of paths has after the update.
    pub(crate) fn entries<'a>(
        &'a self,
        base: &'a DirectoryIndex,
        paths: impl RangeBounds<Vec<u8>> + Clone,
    ) -> Vec<&'a PageEntry> {
        let old = base.files().range(paths.clone());
        let kept = old.filter_map(|(path, file)| (!self.0.contains_key(path)).then_some(file));
        let new = self.0.range(paths).filter_map(|(_, file)| file.as_ref());
        let mut entries = Vec::from_iter(kept.chain(new).map(|file| &file.entry));
        entries.sort_by(|a, b| a.path.cmp(&b.path));
        entries
    }

    /// Refuses an update that would leave an entry without its directory. The leader cannot check
    /// that without reading every page, and no restore would accept the version.
    pub(crate) fn check_parents(&self, base: &DirectoryIndex) -> io::Result<()> {
        let is_directory = |path: &[u8]| {
            let file = self
                .0
                .get(path)
                .map_or_else(|| base.get(path), Option::as_ref);
            path.is_empty() || file.is_some_and(|file| file.entry.kind == EntryKind::Directory)
        };
        let is_valid = self.0.iter().all(|(path, file)| {
            (file.is_none() || is_directory(parent(path)))
                && (is_directory(path) || self.entries(base, inside(path)).is_empty())
        });
        match is_valid {
            true => Ok(()),
            false => Err(io::Error::other(
                "a directory moved while it was being read",
            )),
        }
    }

    pub(crate) fn apply(self, index: &mut DirectoryIndex) {
        index.observed = Self::default();
        for (path, file) in self.0 {
            index.set(path, file);
        }
    }
}
