//! Separates the changes of steps from those of *setup code*, which runs outside steps. Setup code
//! runs again on every replay and may fail if its files already exist, so they are not saved.

use std::collections::{BTreeMap, BTreeSet};

use prism_blobs::{MAX_DIRECTORY_BYTES, MAX_ENTRIES, MAX_PATH_BYTES, ObjectId, WORKDIR_CHANGES};
use rustix::fs::OFlags;
use serde::{Deserialize, Serialize};

use super::DELETED;
use super::layers::{RootLayout, is_opaque, is_whiteout};
use super::limits::VersionSize;
use crate::error::Result;
use crate::scan::{DirectoryTree, FileStamp, ListedFile, Visit, join, parent};
use crate::selection::IgnoreList;

/// Bounds a scan. Unchanged copies count too, so this exceeds the size of a version.
const SCANNED_MAX: usize = 5 * MAX_ENTRIES;

type Listing = BTreeMap<Vec<u8>, ListedFile>;

/// New directories that no version can hold. Scans skip one while it keeps the given stamp, so that
/// a large build does not slow every later step.
type OversizedDirectories = BTreeMap<Vec<u8>, Option<FileStamp>>;

/// A file to save, with its path in the working directory.
pub(crate) struct ChangedFile {
    pub(super) file: ListedFile,
    /// The digest of the file that it replaces.
    pub(super) original: Option<ObjectId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum FileOrigin {
    /// Changed by a step. Has the digest of the original.
    Step(Option<ObjectId>),
    /// Created by setup code.
    Setup,
    /// An original that no step has changed for as long as it has this stamp.
    Copy(FileStamp),
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct WorkdirState {
    /// Whether no step has been open since the last scan.
    pub(crate) outside_steps: bool,
    /// Whether a scan has found new changes of setup code.
    pub(crate) setup_changed: bool,
    origins: BTreeMap<Vec<u8>, FileOrigin>,
    oversized: OversizedDirectories,
}

impl WorkdirState {
    /// Returns the files that steps have changed, and their parent directories.
    pub(crate) fn scan(
        &mut self,
        root: &RootLayout,
        tree: &DirectoryTree,
        ignore: &IgnoreList,
    ) -> Result<Vec<ChangedFile>> {
        let (listing, oversized) = self.list(root, tree, ignore)?;
        let mut origins: BTreeMap<Vec<u8>, FileOrigin> = BTreeMap::new();
        for (path, file) in &listing {
            let origin = match origins.get(parent(path)) {
                Some(FileOrigin::Setup) => FileOrigin::Setup,
                Some(FileOrigin::Step(None)) if !self.origins.contains_key(path) => self.new_file(),
                _ => self.origin(root, tree, file)?,
            };
            origins.insert(path.clone(), origin);
        }
        self.setup_changed |= self.outside_steps && origins != self.origins;
        self.origins = origins;
        let (mut changes, mut parents) = (Vec::new(), BTreeSet::<Vec<u8>>::new());
        for (path, file) in listing.into_iter().rev() {
            let original = match self.origins[&path] {
                _ if oversized.contains_key(&path) => continue,
                FileOrigin::Step(original) => original,
                _ if parents.contains(&path) => None,
                _ => continue,
            };
            parents.insert(parent(&path).to_vec());
            changes.push(ChangedFile { file, original });
        }
        self.oversized = oversized;
        Ok(changes)
    }

    /// Makes the next scan measure the oversized directories again.
    pub(crate) fn forget_sizes(&mut self) {
        self.oversized.values_mut().for_each(|stamp| *stamp = None);
    }

    /// Returns the file or the enclosing directory that setup code wrote, if any.
    pub(crate) fn written_by_setup<'a>(&self, path: &'a [u8]) -> Option<&'a [u8]> {
        let is_copy = matches!(self.origins.get(path), Some(FileOrigin::Copy(_)));
        std::iter::successors(Some(path), |path| Some(parent(path)))
            .take_while(|path| !path.is_empty())
            .filter(|path| self.origins.get(*path) == Some(&FileOrigin::Setup))
            .last()
            .or(is_copy.then_some(path))
    }

    fn new_file(&self) -> FileOrigin {
        match self.outside_steps {
            true => FileOrigin::Setup,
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
            Some(known) => return Ok(*known),
            None => {}
        }
        Ok(match root.original(&root.in_root(&file.path))? {
            Some(original) if self.outside_steps || original.is_identical(tree, file)? => {
                FileOrigin::Copy(file.stamp)
            }
            Some(original) => FileOrigin::Step(Some(original.digest()?)),
            None => self.new_file(),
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
        let mut created = Vec::new();
        tree.walk(|mut file| {
            if is_whiteout(&file.stamp) {
                file = ListedFile::synthetic(file.path, Some(DELETED));
            }
            if is_excluded(&file, ignore) {
                return Ok(Visit::SkipContents);
            }
            let origin = file.is_directory().then(|| self.origin(root, tree, &file));
            let next = match origin.transpose()? {
                Some(FileOrigin::Step(None)) => {
                    created.push((file.path.clone(), file.stamp));
                    Visit::SkipContents
                }
                Some(FileOrigin::Setup) => Visit::SkipContents,
                _ => Visit::Continue,
            };
            listing.insert(file.path.clone(), file);
            Ok(if listing.len() < SCANNED_MAX {
                next
            } else {
                Visit::Stop
            })
        })?;
        for (path, stamp) in created {
            let is_known = self.oversized.get(&path) == Some(&Some(stamp));
            if !is_known
                && listing.len() < SCANNED_MAX
                && let Some(files) = self.list_created(tree, &path, ignore)?
            {
                listing.extend(files.into_iter().map(|file| (file.path.clone(), file)));
            } else {
                // An open step may still delete its temporary files.
                oversized.insert(path, (is_known || self.outside_steps).then_some(stamp));
            }
        }
        for path in self.hidden_originals(root, tree, &listing)? {
            if tree.find(&path, OFlags::PATH | OFlags::NOFOLLOW)?.is_none()
                && !ignore.ignores_outside(&path, false)
            {
                listing.insert(path.clone(), ListedFile::synthetic(path, Some(DELETED)));
            }
        }
        Ok((listing, oversized))
    }

    /// Lists a directory that a step created. Returns `None` as soon as it exceeds the limits.
    fn list_created(
        &self,
        tree: &DirectoryTree,
        path: &[u8],
        ignore: &IgnoreList,
    ) -> Result<Option<Vec<ListedFile>>> {
        let (mut files, mut size) = (Vec::new(), VersionSize::default());
        let new_is_setup = self.outside_steps && !self.oversized.contains_key(path);
        DirectoryTree(tree.open_at(path, OFlags::DIRECTORY)?).walk(|mut file| {
            file.path = join(path, &file.path);
            if is_excluded(&file, ignore) {
                return Ok(Visit::SkipContents);
            }
            let known = self.origins.get(&file.path);
            if known.map_or(new_is_setup, |origin| *origin == FileOrigin::Setup) {
                files.push(file);
                return Ok(Visit::SkipContents);
            }
            size = size.with(std::slice::from_ref(&file));
            files.push(file);
            Ok(if size.fits() {
                Visit::Continue
            } else {
                Visit::Stop
            })
        })?;
        Ok(size.fits().then_some(files))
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
                Some(FileOrigin::Step(None) | FileOrigin::Setup)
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

fn is_excluded(file: &ListedFile, ignore: &IgnoreList) -> bool {
    WORKDIR_CHANGES.len() + file.path.len() >= MAX_PATH_BYTES
        || file.stamp.size > MAX_DIRECTORY_BYTES
        || file.is_special()
        || ignore.ignores_outside(&file.path, file.is_directory())
}
