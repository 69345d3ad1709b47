//! Tracks the changes that a durable agent's steps make to files and directories created by its
//! setup code (code that runs outside steps).
//!
//! Setup code runs again when the agent is replayed, and could overwrite those changes. A restore
//! therefore *defers* them: they stay in a staging directory until the setup code has run.

use std::collections::{BTreeMap, BTreeSet};

use prism_agent_blobs::{EntryKind, Manifest, ObjectId, WORKDIR_ORIGINALS};
use prism_safe_files::walk::join;
use serde::{Deserialize, Serialize};

use crate::scan::ListedFile;

/// A hash of the key that identifies a step (its effect key), or [`NO_STEP`].
pub(crate) type StepKey = u64;
pub(crate) const NO_STEP: StepKey = 0;

/// The first and last steps that changed a path. A replay applies the change at the first, because
/// later code may read the file, and at the last, because setup code may have overwritten it in
/// between.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DeferredChange {
    pub(super) first: StepKey,
    pub(super) last: StepKey,
    /// Whether the path was created by a step rather than by setup code.
    pub(super) is_new: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct DeferredChanges {
    /// The step to which the next scan attributes changes.
    pub(crate) step: StepKey,
    pub(super) changes: BTreeMap<Vec<u8>, DeferredChange>,
    /// The changes that are deletions.
    pub(super) deleted: BTreeSet<Vec<u8>>,
    /// The paths that this run's restore put in the staging directory, and the setup directories that contain them.
    pub(super) staged: BTreeSet<Vec<u8>>,
    /// The paths for each step that has yet to be replayed. `None` once a new step has begun.
    pub(crate) pending: Option<BTreeMap<StepKey, BTreeSet<Vec<u8>>>>,
}

fn marker_path(path: &[u8]) -> Vec<u8> {
    let name = format!("deferred-{}", ObjectId::of(path));
    join(WORKDIR_ORIGINALS, name.as_bytes())
}

/// Returns the target of the symlink that marks `path` as deferred. Ignores markers of parent directories.
pub(super) fn find_marker<'a>(manifest: &'a Manifest, path: &[u8]) -> Option<&'a [u8]> {
    match &manifest.entries[manifest.position(&marker_path(path))?].kind {
        EntryKind::Symlink(text) => Some(&text[..]),
        _ => None,
    }
}

impl DeferredChange {
    pub(super) fn parse(marker: &[u8]) -> Option<Self> {
        let mut words = std::str::from_utf8(marker).ok()?.split(' ');
        Some(Self {
            first: words.next()?.parse().ok()?,
            last: words.next()?.parse().ok()?,
            is_new: words.next()?.parse().ok()?,
        })
    }
}

impl DeferredChanges {
    pub(super) fn record(&mut self, path: &[u8], is_new: bool) {
        let (first, last) = (self.step, self.step);
        let new = DeferredChange {
            first,
            last,
            is_new,
        };
        self.changes.entry(path.to_vec()).or_insert(new).last = last;
        self.deleted.remove(path);
    }

    pub(super) fn record_deletion(&mut self, path: &[u8]) {
        if self.changes.get(path).is_some_and(|change| change.is_new) {
            self.changes.remove(path);
        } else {
            self.record(path, false);
            self.deleted.insert(path.to_vec());
        }
    }

    /// Attributes the changes that were found between steps to the step that is beginning.
    /// Returns whether there were any.
    pub(crate) fn assign_to_step(&mut self) -> bool {
        let mut has_assigned = false;
        for change in self.changes.values_mut() {
            for step in [&mut change.first, &mut change.last] {
                if *step == NO_STEP {
                    (*step, has_assigned) = (self.step, true);
                }
            }
        }
        has_assigned
    }

    pub(super) fn has_change_under(&self, prefix: &[u8]) -> bool {
        let next = self.changes.range(prefix.to_vec()..).next();
        next.is_some_and(|(path, _)| path.starts_with(prefix))
    }

    /// Builds the synthetic symlink that marks `path` as deferred in a checkpoint. Returns `None`
    /// if the parent's marker covers it.
    pub(super) fn marker(&self, path: &[u8], deferred_parent: Option<&[u8]>) -> Option<ListedFile> {
        let change = self.changes.get(path);
        if deferred_parent.is_some_and(|parent| self.changes.get(parent) == change) {
            return None;
        }
        let text = match change {
            Some(change) => format!("{} {} {}", change.first, change.last, change.is_new),
            None => "unchanged".to_owned(),
        };
        Some(ListedFile::synthetic(
            marker_path(path),
            Some(text.as_bytes()),
        ))
    }
}
