//! Recognises the changes to a watched working directory that need no scan: edits of files that
//! steps have already changed, and anything inside a directory that a step created. Any other change
//! may involve the image, a whiteout or setup code, which only [`WorkdirState::scan`] handles.

use prism_agent_blobs::{ObjectId, WORKDIR_CHANGES};
use prism_safe_files::walk::join;
use rustix::fs::FileType;

use super::changes::FileOrigin;
use super::{RootLayout, WorkdirState};
use crate::index::{DirectoryIndex, IndexedFile};
use crate::scan::{ListedFile, ancestors, parent};
use crate::watch::{PathChange, SuspectPath};

const NEW_FILE: FileOrigin = FileOrigin::Step(None);

impl WorkdirState {
    /// Returns the entries of the version that may differ and those that are gone, or `None` if a
    /// scan is needed. Origins change only as that scan would change them.
    pub(crate) fn plain_edits(
        &mut self,
        root: &RootLayout,
        suspects: Vec<SuspectPath>,
        index: &DirectoryIndex,
    ) -> Option<(Vec<ListedFile>, Vec<Vec<u8>>)> {
        let (mut listing, mut removed) = (Vec::new(), Vec::new());
        for SuspectPath { path, change, file } in suspects {
            let saved_path = join(WORKDIR_CHANGES, &path);
            let (saved, origin) = (index.get(&saved_path), self.origins.get(&path).copied());
            let Some(mut file) = file else {
                if origin.is_some() || saved.is_some() {
                    let mut outer = ancestors(parent(&path));
                    let outer = outer.find_map(|outer| self.origins.get(outer));
                    (outer == Some(&NEW_FILE) && self.is_new(&path)).then_some(())?;
                    self.origins.remove(&path);
                    removed.extend(saved.map(|_| saved_path));
                }
                continue;
            };
            let is_edit = |origin| is_edit(root, &file, change, origin, saved);
            if change == PathChange::None || origin.is_some_and(is_edit) {
                if saved.is_none() {
                    continue;
                }
            } else {
                let is_by_step = origin.is_some() || !(self.outside_steps || self.in_background);
                let is_inside = self.origins.get(parent(&path)) == Some(&NEW_FILE);
                (is_by_step && is_inside && self.is_new(&path) && !file.is_special())
                    .then_some(())?;
                self.origins.insert(path, NEW_FILE);
            }
            file.path = saved_path;
            listing.push(file);
        }
        Some((listing, removed))
    }

    /// Whether the path involves neither an original nor setup code.
    fn is_new(&self, path: &[u8]) -> bool {
        self.origins.get(path).is_none_or(|it| *it == NEW_FILE)
            && !self.deferred.has_change_under(path)
    }
}

/// Whether a changed file keeps its origin, and its place in the version.
fn is_edit(
    root: &RootLayout,
    file: &ListedFile,
    change: PathChange,
    origin: FileOrigin,
    saved: Option<&IndexedFile>,
) -> bool {
    // A replaced directory may hide the files of the image.
    let is_same_directory = file.is_directory() && change != PathChange::Replaced;
    let saved_type = saved.map(|saved| saved.stamp.file_type());
    match origin {
        FileOrigin::Setup(old) => is_same_directory && old.mode == file.stamp.mode,
        FileOrigin::Copy(_) => {
            let original = || root.original(&root.in_root(&file.path)).ok().flatten();
            is_same_directory && original().is_some_and(|it| it.has_metadata_of(file))
        }
        FileOrigin::Step(_) if saved_type != Some(file.stamp.file_type()) => false,
        // The digest of an original that is no regular file depends on what replaced it.
        FileOrigin::Step(original) if saved_type == Some(FileType::RegularFile) => {
            original != Some(ObjectId::of(&root.in_root(&file.path)))
        }
        FileOrigin::Step(_) => is_same_directory,
    }
}
