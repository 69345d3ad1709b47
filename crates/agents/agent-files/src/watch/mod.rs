//! Finds the paths that may have changed, the *suspects*, from inotify events instead of a scan.
//!
//! Every directory and file has a watch on its inode. Watches on directories alone would miss a
//! write through a hard link that lies in an ignored directory or was deleted again. The kernel
//! queues an event before the call that causes it returns, so no thread has to read the queue: each
//! *look* at the files empties it first. A suspect stays one until a look is *confirmed*, which means
//! that the index equals what the look found.
//!
//! A tree that cannot be watched is scanned. Lost events restart the watches, which reads everything.

mod examine;
mod files;
mod queue;
mod slot;
mod tree;

use std::fs::File;
use std::sync::LazyLock;

use prism_agent_blobs::WORKDIR_CHANGES;

use crate::listing::SelectedFiles;
use crate::scan::{DirectoryTree, ListedFile, below};
use slot::TreeWatcher;

/// Before Linux 6.6, a file that is opened through an overlay may cause no event in the upper layer.
static OVERLAYS_REPORT_OPENS: LazyLock<bool> = LazyLock::new(|| {
    let system = rustix::system::uname();
    let release = system.release().to_string_lossy();
    let mut numbers = release.split(['.', '-']).map(|it| it.parse::<u32>().ok());
    (numbers.next().flatten(), numbers.next().flatten()) >= (Some(6), Some(6))
});

type Exclusion<'a> = &'a dyn Fn(&ListedFile) -> bool;

/// The change of a path since the last confirmation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PathChange {
    /// Its stamp is the same.
    None,
    Modified,
    /// It was created, deleted or renamed.
    Replaced,
}

pub(crate) struct SuspectPath {
    pub(crate) path: Vec<u8>,
    pub(crate) change: PathChange,
    /// `None` if the path is absent or excluded.
    pub(crate) file: Option<ListedFile>,
}

/// Watches the agent's directory, and the upper layer of its working directory.
#[derive(Debug, Default)]
pub(crate) struct ChangeWatcher {
    pub(crate) directory: TreeWatcher,
    pub(crate) workdir: TreeWatcher,
    looks: u64,
    /// Whether the index may lack changes of the working directory that no suspect stands for.
    workdir_needs_scan: bool,
    /// Whether the last look found all changes that a step would find in the working directory.
    can_confirm_workdir: bool,
}

impl ChangeWatcher {
    fn trees(&mut self) -> [&mut TreeWatcher; 2] {
        [&mut self.directory, &mut self.workdir]
    }

    pub(crate) fn begin_look(&mut self) {
        self.looks += 1;
        self.can_confirm_workdir = false;
    }

    /// The number of the last look.
    pub(crate) fn look(&self) -> u64 {
        self.looks
    }

    /// Returns `None` if the working directory must be scanned.
    pub(crate) fn workdir_suspects(
        &mut self,
        tree: &DirectoryTree,
        is_possible: bool,
        is_excluded: Exclusion<'_>,
    ) -> Option<Vec<SuspectPath>> {
        if !is_possible || !*OVERLAYS_REPORT_OPENS {
            self.workdir.restart();
            return None;
        }
        let found = self.workdir.refresh(tree, is_excluded)?;
        self.can_confirm_workdir = true;
        (found.is_partial && !self.workdir_needs_scan).then_some(found.suspects)
    }

    /// A scan changes the origins of files, so later looks repeat it until one is confirmed.
    pub(crate) fn begin_workdir_scan(&mut self, is_in_step: bool) {
        self.workdir_needs_scan = true;
        self.can_confirm_workdir &= is_in_step;
    }

    /// For a change to the working directory's entries in a version that is no change on disk.
    pub(crate) fn require_workdir_scan(&mut self) {
        self.begin_workdir_scan(false);
    }

    /// Records that the index equals what the look with this number found.
    pub(crate) fn confirm(&mut self, look: u64) {
        if look != self.looks {
            return self.restart();
        }
        self.directory.confirm();
        if self.can_confirm_workdir {
            self.workdir.confirm();
            self.workdir_needs_scan = false;
        }
    }

    /// Whether a rename during the last look may have hidden a suspect from it.
    pub(crate) fn has_raced(&mut self) -> bool {
        self.directory.has_raced() | self.workdir.has_raced()
    }

    /// Makes the next look read everything.
    pub(crate) fn restart(&mut self) {
        self.trees().into_iter().for_each(TreeWatcher::restart);
    }

    /// Makes the next looks scan. Returns whether anything was watched.
    pub(crate) fn suspend(&mut self) -> bool {
        self.directory.suspend() | self.workdir.suspend()
    }

    /// Returns whether the file has a watch and no writer. The program must be frozen.
    pub(crate) fn watch_file(&mut self, listed: &ListedFile, file: &File) -> bool {
        let (path, stamp) = (&listed.path, &listed.stamp);
        self.directory.watch_file(path, file, stamp)
            || below(WORKDIR_CHANGES, path)
                .is_some_and(|path| self.workdir.watch_file(path, file, stamp))
    }

    /// Must follow the reads of a capture.
    pub(crate) fn watch_unread_files(&mut self, files: &SelectedFiles) {
        self.directory.watch_unread_files(&files.directory);
        if let Some(tree) = &files.workdir {
            self.workdir.watch_unread_files(tree);
        }
    }

    pub(crate) fn is_worth_a_freeze(&self) -> bool {
        self.directory.is_worth_watching() || self.workdir.is_worth_watching()
    }

    pub(crate) fn has_many_events(&self) -> bool {
        self.directory.has_many_events() || self.workdir.has_many_events()
    }

    pub(crate) fn examined(&self) -> u64 {
        self.directory.examined + self.workdir.examined
    }
}
