//! Decides whether one tree is watched or scanned.

use std::fs::File;
use std::io;

use super::tree::WatchedTree;
use super::{Exclusion, SuspectPath};
use crate::index::TRACKING_FILE_SYSTEMS;
use crate::scan::{DirectoryTree, FileStamp, ListedFile};

/// A smaller tree is quick to scan, and not worth one of the few inotify instances.
const ENTRIES_MIN: usize = 32;
/// The looks that scan after a failure to watch.
const PAUSE: u32 = 64;
/// About a hundred events.
const MANY_EVENT_BYTES: u64 = 4096;
const TMPFS: u32 = 0x0102_1994;

pub(crate) struct FoundSuspects {
    pub(crate) suspects: Vec<SuspectPath>,
    /// Whether other paths exist. If so, they equal their entries in the index.
    pub(crate) is_partial: bool,
}

#[derive(Debug, Default)]
pub(crate) struct TreeWatcher {
    tree: Option<WatchedTree>,
    /// The size of the tree at the last look.
    entries: usize,
    pause: u32,
    has_logged: bool,
    /// Whether the last look found a suspect absent.
    has_missed: bool,
    /// The entries whose metadata all looks together have read.
    pub(super) examined: u64,
}

impl TreeWatcher {
    /// Returns `None` if the caller must scan the tree.
    pub(crate) fn refresh(
        &mut self,
        root: &DirectoryTree,
        is_excluded: Exclusion<'_>,
    ) -> Option<FoundSuspects> {
        self.tree.take_if(|tree| tree.read_events().is_none());
        if self.tree.is_none() && (self.pause > 0 || self.entries < ENTRIES_MIN) {
            self.pause = self.pause.saturating_sub(1);
            return None;
        }
        let error = match self.examine(root, is_excluded) {
            Ok(found) => return Some(found),
            Err(error) => error,
        };
        if !std::mem::replace(&mut self.has_logged, true) {
            tracing::info!(%error, "cannot watch an agent's files, so its steps scan them");
        }
        self.suspend();
        None
    }

    fn examine(
        &mut self,
        root: &DirectoryTree,
        is_excluded: Exclusion<'_>,
    ) -> io::Result<FoundSuspects> {
        let tree = match &mut self.tree {
            Some(tree) => tree,
            None => {
                check_file_system(root)?;
                self.tree.insert(WatchedTree::new(self.entries)?)
            }
        };
        let suspects = tree.examine_suspects(root, is_excluded)?;
        self.entries = tree.known.len();
        self.examined += suspects.len() as u64;
        self.has_missed = suspects.iter().any(|suspect| suspect.file.is_none());
        Ok(FoundSuspects {
            suspects,
            is_partial: tree.is_confirmed,
        })
    }

    pub(crate) fn record_scan(&mut self, entries: usize) {
        self.entries = entries;
        self.examined += entries as u64;
    }

    pub(crate) fn restart(&mut self) {
        self.tree = None;
    }

    /// Sockets, FIFOs and devices, or `None` if the tree is not watched.
    pub(crate) fn special_files(&self) -> Option<Vec<ListedFile>> {
        Some(self.tree.as_ref()?.special_files().collect())
    }

    pub(super) fn suspend(&mut self) -> bool {
        self.pause = PAUSE;
        self.tree.take().is_some()
    }

    pub(super) fn confirm(&mut self) {
        self.tree.iter_mut().for_each(WatchedTree::confirm);
    }

    pub(super) fn has_raced(&mut self) -> bool {
        let Some(tree) = self.tree.as_mut().filter(|_| self.has_missed) else {
            return false;
        };
        tree.read_events().unwrap_or_else(|| {
            self.restart();
            true
        })
    }

    pub(super) fn watch_file(&mut self, path: &[u8], file: &File, stamp: &FileStamp) -> bool {
        let tree = self.tree.as_mut();
        tree.is_some_and(|tree| tree.watch_file(path, file, stamp))
    }

    pub(super) fn watch_unread_files(&mut self, root: &DirectoryTree) {
        if let Some(tree) = &mut self.tree {
            tree.watch_unread_files(root);
        }
    }

    pub(super) fn is_worth_watching(&self) -> bool {
        let tree = self.tree.as_ref();
        tree.is_some_and(WatchedTree::is_worth_watching)
    }

    pub(super) fn has_many_events(&self) -> bool {
        let tree = self.tree.as_ref();
        tree.is_some_and(|tree| tree.queue.queued_bytes() > MANY_EVENT_BYTES)
    }
}

/// Other file systems may change without this kernel's knowledge, or have leases of their own.
fn check_file_system(root: &DirectoryTree) -> io::Result<()> {
    let kind = rustix::fs::fstatfs(&root.0)?.f_type as u32;
    match kind == TMPFS || TRACKING_FILE_SYSTEMS.contains(&kind) {
        true => Ok(()),
        false => Err(io::Error::other(format!(
            "a file system of type {kind:#x} may not report all changes"
        ))),
    }
}
