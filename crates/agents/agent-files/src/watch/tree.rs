//! The watches of one tree, and the paths that their events have made suspect.

use std::collections::{BTreeMap, HashMap};
use std::io;

use prism_safe_files::walk::join;
use rustix::fs::inotify::{ReadFlags, WatchFlags};

use super::PathChange;
use super::queue::{EventQueue, QueuedEvent};
use crate::scan::{FileStamp, Inode, ListedFile, inside};

/// `MODIFY` reports a change of only the modification time.
pub(super) const DIRECTORY_EVENTS: WatchFlags = WatchFlags::CREATE
    .union(WatchFlags::DELETE)
    .union(WatchFlags::MOVE)
    .union(WatchFlags::ATTRIB)
    .union(WatchFlags::MODIFY);
/// Every write follows an open or is a truncation. The first event ends the watch, so a busy file
/// cannot fill the queue.
pub(super) const FILE_EVENTS: WatchFlags = WatchFlags::OPEN
    .union(WatchFlags::ATTRIB)
    .union(WatchFlags::MODIFY)
    .union(WatchFlags::ONESHOT);
const ENTRY_CHANGES: ReadFlags = ReadFlags::CREATE
    .union(ReadFlags::DELETE)
    .union(ReadFlags::MOVED_FROM)
    .union(ReadFlags::MOVED_TO);

#[derive(Debug)]
pub(super) struct KnownFile {
    pub(super) stamp: FileStamp,
    pub(super) watch: Option<i32>,
    /// Whether the last attempt to watch it failed, usually because it is open for writing.
    pub(super) is_busy: bool,
}

impl KnownFile {
    pub(super) fn needs_watch(&self) -> bool {
        self.stamp.is_regular() && self.watch.is_none()
    }
}

/// Every path that is no suspect is as it was at the last confirmation, or has an event in the
/// queue. A regular file without a watch is always a suspect.
#[derive(Debug)]
pub(super) struct WatchedTree {
    pub(super) queue: EventQueue,
    /// The root is the empty path.
    pub(super) known: BTreeMap<Vec<u8>, KnownFile>,
    /// The length of all known paths.
    pub(super) name_bytes: usize,
    /// Hard links share a watch.
    paths: HashMap<i32, Vec<Vec<u8>>>,
    pub(super) suspects: BTreeMap<Vec<u8>, PathChange>,
    /// Until the first confirmation, all known paths are suspects.
    pub(super) is_confirmed: bool,
    /// Measures the work that watches on the suspect files would have saved.
    pub(super) wasted_work: usize,
    /// The outcome for each file that this look has tried to watch.
    pub(super) tried: HashMap<Inode, Option<i32>>,
}

impl WatchedTree {
    pub(super) fn new(entries: usize) -> io::Result<Self> {
        Ok(Self {
            queue: EventQueue::new(entries)?,
            known: BTreeMap::new(),
            name_bytes: 0,
            paths: HashMap::new(),
            suspects: BTreeMap::from([(Vec::new(), PathChange::Replaced)]),
            is_confirmed: false,
            wasted_work: 0,
            tried: HashMap::new(),
        })
    }

    /// Returns whether something was renamed, or `None` if events were lost.
    pub(super) fn read_events(&mut self) -> Option<bool> {
        let mut has_renamed = false;
        for event in self.queue.read()? {
            has_renamed |= event.flags.contains(ReadFlags::MOVED_FROM);
            // Only an entry's own watch hears of writes through all of its names.
            if event.name.is_none() || event.flags.intersects(ENTRY_CHANGES) {
                self.handle(&event);
            }
        }
        Some(has_renamed)
    }

    fn handle(&mut self, event: &QueuedEvent) {
        for path in self.paths.get(&event.watch).cloned().unwrap_or_default() {
            let known = self.known.get(&path);
            if !known.is_some_and(|known| known.stamp.is_directory()) {
                // The kernel has ended the watch.
                self.paths.remove(&event.watch);
                self.set_watch(&path, None);
            } else if event.flags.contains(ReadFlags::IGNORED) {
                self.forget(&path);
            } else {
                self.suspect(&path, PathChange::None);
                if let Some(name) = &event.name {
                    self.forget(&join(&path, name));
                }
            }
        }
    }

    pub(super) fn suspect(&mut self, path: &[u8], change: PathChange) {
        match self.suspects.get_mut(path) {
            Some(earlier) => *earlier = change.max(*earlier),
            None => _ = self.suspects.insert(path.to_vec(), change),
        }
    }

    /// Drops the watches of a path and of everything inside it.
    pub(super) fn forget(&mut self, path: &[u8]) {
        self.is_confirmed &= !path.is_empty();
        let contents = self.known.range(inside(path)).map(|(path, _)| path.clone());
        for path in Vec::from_iter(contents.chain([path.to_vec()])) {
            self.set_watch(&path, None);
            self.suspect(&path, PathChange::Replaced);
            if self.known.remove(&path).is_some() {
                self.name_bytes -= path.len();
            }
        }
    }

    /// A known path that loses its watch becomes a suspect.
    pub(super) fn set_watch(&mut self, path: &[u8], watch: Option<i32>) {
        let Some(known) = self.known.get_mut(path) else {
            return;
        };
        let old = std::mem::replace(&mut known.watch, watch);
        match watch {
            Some(watch) if old == Some(watch) => return,
            Some(watch) => self.paths.entry(watch).or_default().push(path.to_vec()),
            None => self.suspect(path, PathChange::None),
        }
        if let Some(old) = old
            && let Some(paths) = self.paths.get_mut(&old)
        {
            paths.retain(|other| other != path);
            if paths.is_empty() {
                self.paths.remove(&old);
                self.queue.remove(old);
            }
        }
    }

    /// Records that the index equals what the last look found.
    pub(super) fn confirm(&mut self) {
        self.is_confirmed = true;
        self.tried = HashMap::new();
        self.suspects.retain(|path, change| {
            *change = PathChange::None;
            self.known.get(path).is_some_and(KnownFile::needs_watch)
        });
    }

    /// Sockets, FIFOs and devices.
    pub(super) fn special_files(&self) -> impl Iterator<Item = ListedFile> {
        let special = self.known.iter().filter(|(_, it)| it.stamp.is_special());
        special.map(|(path, known)| ListedFile {
            path: path.clone(),
            stamp: known.stamp,
            link_target: None,
        })
    }
}
