//! Lists the selected files that may differ from an index. A full scan lists all files, and a
//! [watched](crate::watch) tree only a few.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::Path;

use prism_agent_blobs::{WORKDIR_CHANGES, WORKDIR_ORIGINALS};

use crate::error::Result;
use crate::index::{DirectoryIndex, SettleClock};
use crate::scan::{DirectoryTree, ListedFile, below};
use crate::selection::{FileSelection, is_workdir_record};
use crate::workdir::{self, ChangedFile, RootLayout, VersionSize, staging};

/// Some of the files that a version would include. All others equal their entries in the index.
pub(crate) struct SelectedFiles {
    pub(crate) directory: DirectoryTree,
    pub(crate) workdir: Option<DirectoryTree>,
    staged: Option<DirectoryTree>,
    pub(crate) clock: SettleClock,
    /// Sorted by their paths in the version. Has all names of a hard-linked file, or none.
    pub(crate) listing: Vec<ListedFile>,
    /// The paths of the index that are gone.
    pub(crate) removed: BTreeSet<Vec<u8>>,
}

/// The result of a look at the working directory.
enum WorkdirChanges {
    /// The entries of the version that may differ, and those that are gone.
    Edits(Vec<ListedFile>, Vec<Vec<u8>>),
    All(Vec<ChangedFile>),
}

fn has_path(listing: &[ListedFile], path: &[u8]) -> bool {
    listing
        .binary_search_by(|file| file.path[..].cmp(path))
        .is_ok()
}

impl SelectedFiles {
    pub(crate) fn open(&self, file: &ListedFile) -> io::Result<File> {
        if let Some((tree, path)) = self.staged.as_ref().zip(below(WORKDIR_CHANGES, &file.path))
            && tree.find(path, rustix::fs::OFlags::PATH)?.is_some()
        {
            return tree.open_file(path, &file.stamp);
        }
        let changed = self
            .workdir
            .as_ref()
            .zip(below(WORKDIR_CHANGES, &file.path));
        let (tree, path) = changed.unwrap_or((&self.directory, &file.path[..]));
        tree.open_file(path, &file.stamp)
    }

    /// Whether a version would include the path.
    pub(crate) fn contains(&self, index: &DirectoryIndex, path: &[u8]) -> bool {
        has_path(&self.listing, path) || (index.get(path).is_some() && !self.removed.contains(path))
    }

    fn paths(&self) -> impl Iterator<Item = &Vec<u8>> {
        let listed = self.listing.iter().map(|file| &file.path);
        listed.chain(&self.removed)
    }

    /// The size of the index's other entries.
    pub(crate) fn unlisted_size(&self, index: &DirectoryIndex) -> VersionSize {
        let replaced = self.paths().filter_map(|path| index.get(path));
        replaced.fold(index.size(), |size, file| size.minus(file.size()))
    }

    fn sort(&mut self) {
        self.listing.sort_by(|a, b| a.path.cmp(&b.path));
    }

    /// A version stores a file under its first name, so a change to one name affects the others.
    fn add_hard_links(&mut self, index: &DirectoryIndex) {
        let old = self.paths().filter_map(|path| Some(index.get(path)?.stamp));
        let stamps = self.listing.iter().map(|file| file.stamp).chain(old);
        let inodes = BTreeSet::from_iter(stamps.map(|stamp| stamp.inode));
        let names = inodes.into_iter().flat_map(|inode| index.names_of(inode));
        let others = names
            .filter(|path| !has_path(&self.listing, path) && !self.removed.contains(*path))
            .filter_map(|path| {
                Some(ListedFile {
                    path: path.clone(),
                    stamp: index.get(path)?.stamp,
                    link_target: None,
                })
            });
        let others = Vec::from_iter(others);
        self.listing.extend(others);
        self.sort();
    }
}

impl FileSelection {
    pub(crate) fn list(&mut self, path: &Path, index: &DirectoryIndex) -> Result<SelectedFiles> {
        let directory = DirectoryTree::open(path)?;
        let mut files = SelectedFiles {
            clock: SettleClock::read(&directory)?,
            directory,
            workdir: self.open_workdir()?,
            staged: None,
            listing: Vec::new(),
            removed: BTreeSet::new(),
        };
        self.watcher.begin_look();
        let mut is_partial = self.list_directory(&mut files, index)?;
        let has_room = |added: &[ListedFile]| {
            let all = files.listing.iter().chain(added);
            files.unlisted_size(index).with(all).admits_new_files()
        };
        match self.look_at_workdir(files.workdir.as_ref(), index, has_room)? {
            WorkdirChanges::Edits(listing, removed) => {
                files.listing.extend(listing);
                files.removed.extend(removed);
                files.sort();
                is_partial = true;
            }
            WorkdirChanges::All(changes) => self.add_workdir(path, &mut files, index, changes)?,
        }
        if is_partial {
            files.add_hard_links(index);
        }
        Ok(files)
    }

    /// Brings the origins of the working directory's files up to date.
    pub(crate) fn scan_workdir(&mut self, index: &DirectoryIndex) -> Result<()> {
        self.watcher.begin_look();
        let tree = self.open_workdir()?;
        self.look_at_workdir(tree.as_ref(), index, |_| false)
            .map(drop)
    }

    pub(crate) fn open_workdir(&self) -> Result<Option<DirectoryTree>> {
        self.root
            .as_ref()
            .map_or(Ok(None), RootLayout::open_workdir)
    }

    /// Returns whether some files were skipped.
    fn list_directory(
        &mut self,
        files: &mut SelectedFiles,
        index: &DirectoryIndex,
    ) -> Result<bool> {
        let (has_workdir, ignore) = (self.has_workdir(), &self.ignore);
        let is_reserved = |path: &[u8]| has_workdir && is_workdir_record(path);
        let is_excluded = |file: &ListedFile| {
            is_reserved(&file.path) || ignore.ignores(&file.path, file.is_directory()) == Some(true)
        };
        let watcher = &mut self.watcher.directory;
        let mut is_partial = false;
        if let Some(found) = watcher.refresh(&files.directory, &is_excluded) {
            is_partial = found.is_partial;
            for suspect in found.suspects {
                match suspect.file.filter(|file| !file.is_special()) {
                    Some(file) => files.listing.push(file),
                    None if index.get(&suspect.path).is_some() && !is_reserved(&suspect.path) => {
                        files.removed.insert(suspect.path);
                    }
                    None => {}
                }
            }
        } else {
            files.listing = files.directory.list(is_excluded)?;
            watcher.record_scan(files.listing.len());
        }
        if !is_partial {
            let gone = |path: &&Vec<u8>| !is_reserved(path) && !has_path(&files.listing, path);
            files.removed = index.files().keys().filter(gone).cloned().collect();
        }
        Ok(is_partial)
    }

    /// `has_room` tells whether a version can take new files without leaving any out.
    fn look_at_workdir(
        &mut self,
        tree: Option<&DirectoryTree>,
        index: &DirectoryIndex,
        has_room: impl FnOnce(&[ListedFile]) -> bool,
    ) -> Result<WorkdirChanges> {
        let Some((root, tree)) = self.root.as_ref().zip(tree) else {
            self.watcher.workdir.restart();
            return Ok(WorkdirChanges::All(Vec::new()));
        };
        let is_possible = self.workdir.can_be_watched();
        let is_excluded = |file: &ListedFile| workdir::is_unwatched(file, &self.ignore);
        if let Some(suspects) = self
            .watcher
            .workdir_suspects(tree, is_possible, &is_excluded)
            && let Some((listing, removed)) = self.workdir.plain_edits(root, suspects, index)
            && (listing.iter().all(|file| index.get(&file.path).is_some()) || has_room(&listing))
        {
            return Ok(WorkdirChanges::Edits(listing, removed));
        }
        self.watcher.begin_workdir_scan(!self.workdir.outside_steps);
        let changes = self.workdir.scan(root, tree, &self.ignore)?;
        self.watcher
            .workdir
            .record_scan(self.workdir.scanned_entries());
        Ok(WorkdirChanges::All(changes))
    }

    /// Replaces all entries that record the working directory.
    fn add_workdir(
        &mut self,
        path: &Path,
        files: &mut SelectedFiles,
        index: &DirectoryIndex,
        mut changes: Vec<ChangedFile>,
    ) -> Result<()> {
        if self.workdir.deferred.pending.is_some() {
            let tree = DirectoryTree::open(&staging::location(path))?;
            changes = staging::merge(&tree, &self.workdir.deferred, changes)?;
            files.staged = Some(tree);
        }
        for name in [WORKDIR_CHANGES, WORKDIR_ORIGINALS] {
            if self.has_workdir() && index.get(name).is_some() {
                files.removed.insert(name.to_vec());
                files.removed.extend(index.paths_inside(name).cloned());
            }
        }
        if !changes.is_empty() {
            let others = files.unlisted_size(index);
            let left_out = workdir::add_changes(&mut files.listing, others, changes)?;
            self.workdir.set_oversized(left_out);
            files.removed.retain(|path| !has_path(&files.listing, path));
        }
        Ok(())
    }
}
