//! Watches regular files. No event reports a write through a mapping, so a watch is kept only if
//! nothing has the file open for writing. The open that must precede the next write ends it.
//!
//! The kernel answers that question through a lease, which could fail a program's non-blocking
//! open. Files therefore get their watches only during a capture, while the program is frozen.

use std::fs::File;

use super::tree::{FILE_EVENTS, WatchedTree};
use crate::scan::{DirectoryTree, FileStamp};

/// The work of examining a file once. A busy file counts as 1, because a watch will probably fail.
const EXAMINATION: usize = 16;
/// The cost of a freeze, and of one watch, in examinations.
const FREEZE_COST: usize = 256;
const WATCH_COST: usize = 6;

impl WatchedTree {
    pub(super) fn count_work(&mut self, path: &[u8]) {
        if let Some(known) = self.known.get(path).filter(|known| known.needs_watch()) {
            self.wasted_work += if known.is_busy { 1 } else { EXAMINATION };
        }
    }

    /// Whether examining the suspects has cost as much as watching them would. A program that keeps
    /// reading the same files then pays at most twice the lower of the two costs.
    pub(super) fn is_worth_watching(&self) -> bool {
        !self.suspects.is_empty()
            && self.wasted_work >= EXAMINATION * (FREEZE_COST + WATCH_COST * self.suspects.len())
    }

    /// Returns whether the file has a watch and no writer. The caller must read it afterwards,
    /// through `file`, unless its stamp can be trusted. Another open would end the watch.
    pub(super) fn watch_file(&mut self, path: &[u8], file: &File, stamp: &FileStamp) -> bool {
        let Some(known) = self.known.get(path) else {
            return false;
        };
        let is_current = known.stamp == *stamp;
        // The watch comes first, so that it reports a writer that the lease does not find.
        let watch = self.queue.add(file, FILE_EVENTS).ok();
        self.set_watch(path, watch);
        let is_quiet = is_current
            && matches!(prism_sys::lease::has_writer(file), Ok(false))
            && rustix::fs::fstat(file).is_ok_and(|stat| FileStamp::new(&stat) == *stamp);
        let watch = watch.filter(|_| is_quiet);
        self.tried.insert(stamp.inode, watch);
        self.set_outcome(path, watch);
        watch.is_some()
    }

    /// Watches the suspects that the capture did not have to read.
    pub(super) fn watch_unread_files(&mut self, root: &DirectoryTree) {
        let may_open = self.is_worth_watching();
        let unwatched = self.suspects.keys().filter_map(|path| {
            let known = self.known.get(path).filter(|known| known.needs_watch())?;
            Some((path.clone(), known.stamp))
        });
        for (path, stamp) in Vec::from_iter(unwatched) {
            match self.tried.get(&stamp.inode) {
                // The content was read after the attempt for another name, and not after a new one.
                Some(watch) => self.set_outcome(&path, *watch),
                None if may_open => match root.open_file(&path, &stamp) {
                    Ok(file) => _ = self.watch_file(&path, &file, &stamp),
                    Err(_) => self.set_outcome(&path, None),
                },
                None => {}
            }
        }
        if may_open {
            self.wasted_work = 0;
        }
    }

    fn set_outcome(&mut self, path: &[u8], watch: Option<i32>) {
        self.set_watch(path, watch);
        if let Some(known) = self.known.get_mut(path) {
            known.is_busy = watch.is_none();
        }
    }
}
