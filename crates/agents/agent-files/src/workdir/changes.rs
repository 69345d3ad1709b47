//! Separates the changes of steps from those of *setup code*, which runs outside steps. Setup code
//! runs again on every replay and may fail if its files already exist, so they are not saved.
//! Steps' changes to them are saved as [deferred](super::deferred).

use std::collections::{BTreeMap, BTreeSet};

use prism_agent_blobs::{MAX_ENTRIES, MAX_PATH_BYTES, ObjectId, WORKDIR_CHANGES};
use prism_safe_files::walk::join;
use rustix::fs::{FileType, OFlags};
use serde::{Deserialize, Serialize};

use super::DELETED;
use super::deferred::DeferredChanges;
use super::layers::{RootLayout, is_opaque, is_whiteout};
use crate::error::Result;
use crate::index::DirectoryIndex;
use crate::scan::{DirectoryTree, FileStamp, ListedFile, WalkControl, ancestors, below, parent};
use crate::selection::IgnoreList;

/// Bounds the scan of a top-level entry. Unchanged copies count too, so this exceeds a version.
const SCANNED_MAX: usize = 5 * MAX_ENTRIES;

/// Even `git status` rewrites this file, so it counts only with another change in its repository.
const GIT_INDEX: &[u8] = b".git/index";

type Listing = BTreeMap<Vec<u8>, ListedFile>;

/// New directories that no version can hold. Scans skip one while it keeps the given stamp, so that
/// a large build does not slow every later step.
type OversizedDirectories = BTreeMap<Vec<u8>, Option<FileStamp>>;

/// A file to save, with its path in the working directory.
pub(crate) struct ChangedFile {
    pub(super) file: ListedFile,
    /// The digest of the file that it replaces.
    pub(super) original: Option<ObjectId>,
    /// Marks a deferred change.
    pub(super) marker: Option<ListedFile>,
    /// Whether the committed version has this path.
    pub(super) was_saved: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum FileOrigin {
    /// Changed by a step. Has the digest of the original.
    Step(Option<ObjectId>),
    /// Created by setup code, or inside such a directory. Has the stamp at the last scan.
    Setup(FileStamp),
    /// An original that no step has changed for as long as it has this stamp.
    Copy(FileStamp),
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct WorkdirState {
    /// Whether no step has been open since the last scan.
    pub(crate) outside_steps: bool,
    /// Whether changes may come from either setup code or a command's background process.
    pub(crate) in_background: bool,
    pub(crate) deferred: DeferredChanges,
    /// Whether a scan has found new changes of setup code.
    pub(crate) setup_changed: bool,
    pub(super) origins: BTreeMap<Vec<u8>, FileOrigin>,
    oversized: OversizedDirectories,
    /// The paths in the committed version.
    saved: BTreeSet<Vec<u8>>,
}

impl WorkdirState {
    /// Returns the files that steps have changed, and their parent directories.
    pub(crate) fn scan(
        &mut self,
        root: &RootLayout,
        tree: &DirectoryTree,
        ignore: &IgnoreList,
    ) -> Result<Vec<ChangedFile>> {
        let (mut listing, oversized) = self.list(root, tree, ignore)?;
        let mut origins: BTreeMap<Vec<u8>, FileOrigin> = BTreeMap::new();
        for (path, file) in &listing {
            let origin = match origins.get(parent(path)) {
                Some(FileOrigin::Setup(_)) => FileOrigin::Setup(file.stamp),
                _ if self.deferred.changes.contains_key(path) => FileOrigin::Setup(file.stamp),
                Some(FileOrigin::Step(None)) if !self.origins.contains_key(path) => {
                    self.new_file(file)
                }
                _ => self.origin(root, tree, file)?,
            };
            origins.insert(path.clone(), origin);
        }
        self.setup_changed |= (self.outside_steps || self.in_background) && origins != self.origins;
        let is_live = self.deferred.pending.is_none();
        if is_live {
            if !self.outside_steps {
                self.record_deferred(tree, &origins)?;
            }
            self.list_deferred_deletions(&mut listing);
        }
        self.origins = origins;
        let (mut changes, mut parents) = (Vec::new(), BTreeSet::<Vec<u8>>::new());
        for (path, file) in listing.into_iter().rev() {
            let original = match self.origins.get(&path) {
                _ if oversized.contains_key(&path) => continue,
                Some(FileOrigin::Step(original)) => *original,
                _ if is_live && self.deferred.changes.contains_key(&path) => None,
                _ if parents.contains(&path) => None,
                _ => continue,
            };
            parents.insert(parent(&path).to_vec());
            let was_saved = self.saved.contains(&path);
            let outer = Some(parent(&path)).filter(|outer| self.is_setup(outer));
            let marker = match self.is_setup(&path) || self.deferred.deleted.contains(&path) {
                true => self.deferred.marker(&path, outer),
                false => None,
            };
            changes.push(ChangedFile {
                marker,
                file,
                original,
                was_saved,
            });
        }
        self.oversized = oversized;
        Ok(changes)
    }

    /// Records how the files of setup code have changed since the previous scan.
    fn record_deferred(
        &mut self,
        tree: &DirectoryTree,
        origins: &BTreeMap<Vec<u8>, FileOrigin>,
    ) -> Result<()> {
        for (path, origin) in &self.origins {
            if matches!(origin, FileOrigin::Setup(_))
                && !origins.contains_key(path)
                && tree.find(path, OFlags::PATH | OFlags::NOFOLLOW)?.is_none()
            {
                self.deferred.record_deletion(path);
            }
        }
        let mut indexes = Vec::new();
        for (path, origin) in origins {
            let FileOrigin::Setup(new) = origin else {
                continue;
            };
            let is_directory = new.file_type() == FileType::Directory;
            match self.origins.get(path) {
                Some(FileOrigin::Setup(old))
                    if old == new || (is_directory && old.mode == new.mode) => {}
                Some(_) if path.ends_with(GIT_INDEX) => indexes.push(path),
                old => self
                    .deferred
                    .record(path, old.is_none() && !self.in_background),
            }
        }
        for path in indexes {
            if self
                .deferred
                .has_change_under(&path[..path.len() - GIT_INDEX.len()])
            {
                self.deferred.record(path, false);
            }
        }
        Ok(())
    }

    /// Also forgets the changes that setup code has undone.
    fn list_deferred_deletions(&mut self, listing: &mut Listing) {
        let DeferredChanges {
            changes, deleted, ..
        } = &mut self.deferred;
        changes.retain(|path, _| listing.contains_key(path) != deleted.contains(path));
        deleted.retain(|path| changes.contains_key(path));
        for path in deleted.iter() {
            let outer = parent(path);
            if outer.is_empty() || listing.get(outer).is_some_and(ListedFile::is_directory) {
                listing.insert(
                    path.clone(),
                    ListedFile::synthetic(path.clone(), Some(DELETED)),
                );
            }
        }
    }

    fn is_setup(&self, path: &[u8]) -> bool {
        matches!(self.origins.get(path), Some(FileOrigin::Setup(_)))
    }

    /// Records the committed version. Returns whether its paths differ from the previous one's.
    pub(crate) fn set_saved(&mut self, index: &DirectoryIndex) -> bool {
        let paths = index.paths_inside(WORKDIR_CHANGES);
        let paths = paths.filter_map(|path| below(WORKDIR_CHANGES, path));
        let previous = std::mem::replace(&mut self.saved, paths.map(<[u8]>::to_vec).collect());
        previous != self.saved
    }

    /// Staged files are in another tree, and only a scan knows which directories to skip.
    pub(crate) fn can_be_watched(&self) -> bool {
        self.deferred.pending.is_none() && self.oversized.is_empty()
    }

    pub(crate) fn scanned_entries(&self) -> usize {
        self.origins.len()
    }

    pub(super) fn attribute_to_step(&mut self, path: Vec<u8>) {
        self.origins.insert(path, FileOrigin::Step(None));
    }

    /// Records the entries that did not fit into a version.
    pub(crate) fn set_oversized(&mut self, paths: Vec<Vec<u8>>) {
        for path in paths {
            if !self.saved.contains(&path)
                && self.origins.get(&path) == Some(&FileOrigin::Step(None))
            {
                self.oversized.insert(path, None);
            }
        }
    }

    pub(crate) fn is_oversized(&self, path: &[u8]) -> bool {
        self.oversized.contains_key(path)
    }

    /// Makes the next scan measure the oversized directories again.
    pub(crate) fn forget_sizes(&mut self) {
        self.oversized.values_mut().for_each(|stamp| *stamp = None);
    }

    /// Returns the file or the enclosing directory that setup code wrote, if any.
    pub(crate) fn written_by_setup<'a>(&self, path: &'a [u8]) -> Option<&'a [u8]> {
        let is_copy = matches!(self.origins.get(path), Some(FileOrigin::Copy(_)));
        let top = ancestors(path).filter(|path| self.is_setup(path)).last();
        top.or(is_copy.then_some(path))
            .filter(|_| !self.deferred.changes.contains_key(path))
    }

    fn new_file(&self, file: &ListedFile) -> FileOrigin {
        match self.outside_steps || (self.in_background && file.is_directory()) {
            true => FileOrigin::Setup(file.stamp),
            false => FileOrigin::Step(None),
        }
    }

    fn origin(
        &self,
        root: &RootLayout,
        tree: &DirectoryTree,
        file: &ListedFile,
    ) -> Result<FileOrigin> {
        match self.origins.get(&file.path) {
            Some(FileOrigin::Copy(stamp)) if *stamp != file.stamp => {}
            Some(FileOrigin::Setup(_)) => return Ok(FileOrigin::Setup(file.stamp)),
            // A directory whose mode had changed may have been deleted since.
            Some(FileOrigin::Step(Some(digest)))
                if *digest == ObjectId::of(&root.in_root(&file.path))
                    && !file.is_directory()
                    && !self.outside_steps => {}
            Some(known) => return Ok(*known),
            None => {}
        }
        Ok(match root.original(&root.in_root(&file.path))? {
            Some(original) if self.outside_steps || original.is_identical(tree, file)? => {
                FileOrigin::Copy(file.stamp)
            }
            Some(original) if file.is_directory() => FileOrigin::Step(Some(original.digest()?)),
            Some(original) => FileOrigin::Step(Some(root.tree_digest(&original)?)),
            None => self.new_file(file),
        })
    }

    /// Also returns the oversized directories, whose contents are not listed.
    fn list(
        &self,
        root: &RootLayout,
        tree: &DirectoryTree,
        ignore: &IgnoreList,
    ) -> Result<(Listing, OversizedDirectories)> {
        let (mut listing, mut oversized) = (Listing::new(), BTreeMap::new());
        let mut counts = BTreeMap::<Vec<u8>, usize>::new();
        tree.walk(|mut file| {
            if is_whiteout(&file.stamp) {
                file = ListedFile::synthetic(file.path, Some(DELETED));
            }
            if is_excluded(&file, ignore) {
                return Ok(WalkControl::SkipContents);
            }
            let top = ancestors(&file.path).last().unwrap_or_default();
            let count = counts.entry(top.to_vec()).or_default();
            *count += 1;
            let is_full = *count > SCANNED_MAX || listing.len() > 3 * SCANNED_MAX;
            if is_full && !self.saved.contains(&file.path) {
                return Ok(WalkControl::SkipContents);
            }
            let mut next = WalkControl::Continue;
            // An open step may still delete its temporary files.
            if let Some(stamp) = self.oversized.get(&file.path)
                && (self.outside_steps || *stamp == Some(file.stamp))
            {
                oversized.insert(file.path.clone(), Some(file.stamp));
                next = WalkControl::SkipContents;
            }
            listing.insert(file.path.clone(), file);
            Ok(next)
        })?;
        for path in self.hidden_originals(root, tree, &listing)? {
            if tree.find(&path, OFlags::PATH | OFlags::NOFOLLOW)?.is_none()
                && !ignore.ignores_outside(&path, false)
            {
                listing.insert(path.clone(), ListedFile::synthetic(path, Some(DELETED)));
            }
        }
        Ok((listing, oversized))
    }

    /// The originals in opaque directories. Deleting them by name lets an upgrade add others.
    fn hidden_originals(
        &self,
        root: &RootLayout,
        tree: &DirectoryTree,
        listing: &Listing,
    ) -> Result<Vec<Vec<u8>>> {
        let (mut opaque, mut hidden) = (BTreeSet::<&[u8]>::new(), Vec::new());
        let directories = listing.values().filter(|file| file.is_directory());
        for path in std::iter::once(&b""[..]).chain(directories.map(|file| &file.path[..])) {
            let is_new = matches!(
                self.origins.get(path),
                Some(FileOrigin::Step(None) | FileOrigin::Setup(_))
            );
            if !is_new && (opaque.contains(parent(path)) || is_opaque(tree, path)?) {
                opaque.insert(path);
                let names = root.original_names(&root.in_root(path))?;
                hidden.extend(names.iter().map(|name| join(path, name)));
            }
        }
        hidden.retain(|path| WORKDIR_CHANGES.len() + path.len() < MAX_PATH_BYTES);
        Ok(hidden)
    }
}

/// Whether no change of this entry of the upper layer affects a scan.
pub(crate) fn is_unwatched(file: &ListedFile, ignore: &IgnoreList) -> bool {
    !is_whiteout(&file.stamp) && is_excluded(file, ignore)
}

fn is_excluded(file: &ListedFile, ignore: &IgnoreList) -> bool {
    WORKDIR_CHANGES.len() + file.path.len() >= MAX_PATH_BYTES
        || file.is_special()
        || ignore.ignores_outside(&file.path, file.is_directory())
}
