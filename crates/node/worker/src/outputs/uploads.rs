//! Finds the parts of a stage's outputs that were uploaded, and so are not in the directory that its
//! task wrote. `layers` are the working directories of the uploads, from the topmost down.

use std::io;
use std::path::{Path, PathBuf};

use prism_spec::TASK_DIR;

use super::input_links::task_path;

/// Returns the uploaded file that a symlink's `target` names. Directories are not followed, because
/// a link to a large data set would fail finished work.
pub(super) fn find_file(root: &Path, layers: &[PathBuf], target: &Path) -> Option<PathBuf> {
    let seen = task_path(root, target);
    unchanged(root, layers, seen.strip_prefix(TASK_DIR).ok()?).filter(|it| it.is_file())
}

/// Whether the task found the directory `path` without files, and left it so.
pub(super) fn is_empty_dir(root: &Path, layers: &[PathBuf], path: &Path) -> bool {
    unchanged(root, layers, path).is_some_and(|dir| has_only_dirs(&dir))
}

fn has_only_dirs(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|it| it.is_dir())
        && prism_fs::entries(path).all(|(_, child)| has_only_dirs(&child))
}

/// Finds `path` in the layers, unless the task has replaced or removed it.
fn unchanged(root: &Path, layers: &[PathBuf], path: &Path) -> Option<PathBuf> {
    let mut written = root.to_owned();
    for part in path.components() {
        written.push(part);
        match written.symlink_metadata() {
            Ok(meta) if meta.is_dir() && !is_opaque(&written) => {}
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                return layers.iter().find_map(|layer| find_in(layer, path));
            }
            _ => break,
        }
    }
    None
}

/// An uploaded symlink would resolve on the host, so no part of `path` may be one.
fn find_in(layer: &Path, path: &Path) -> Option<PathBuf> {
    let path = layer.canonicalize().ok()?.join(path);
    path.canonicalize().ok().filter(|real| *real == path)
}

/// Whether overlayfs marks a directory as removed and created again.
fn is_opaque(dir: &Path) -> bool {
    let has = |name: &&str| rustix::fs::lgetxattr(dir, *name, &mut [0_u8; 0][..]).is_ok();
    ["trusted.overlay.opaque", "user.overlay.opaque"]
        .iter()
        .any(has)
}
