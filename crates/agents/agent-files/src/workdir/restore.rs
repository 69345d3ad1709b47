//! Turns the restored changes into the upper layer of a sandbox that has yet to start.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, lchown};
use std::path::Path;

use prism_agent_blobs::{EntryKind, Manifest, ManifestEntry, WORKDIR_CHANGES, WORKDIR_ORIGINALS};
use prism_safe_files::walk::join;
use prism_sys::beneath::remove_tree;
use rustix::fs::{AtFlags, FileType, Mode, mknodat, renameat, unlinkat};
use rustix::io::Errno;

use super::deferred::DeferredChanges;
use super::layers::OriginalFile;
use super::{DELETED, RootLayout, staging};
use crate::error::Result;
use crate::scan::{DirectoryTree, below, parent};
use crate::unsaved::{WARNINGS_MAX, display};

const CONFLICT_SUFFIX: &str = ".before-upgrade";

/// Returns warnings about the changes that an upgrade has overridden.
pub(crate) fn restore(
    directory: &Path,
    root: Option<&RootLayout>,
    manifest: &Manifest,
    deferred: &mut DeferredChanges,
) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    let has_changes = manifest
        .position(WORKDIR_CHANGES)
        .is_some_and(|at| manifest.entries[at].kind == EntryKind::Directory);
    let Some((root, workdir)) = root.zip(root.and_then(RootLayout::saved_workdir)) else {
        let warning = "this run cannot apply the saved changes to its working directory; they are in /agent/.prism-work";
        return Ok(Vec::from_iter(has_changes.then(|| warning.to_owned())));
    };
    if !has_changes {
        return Ok(warnings);
    }
    let tree = DirectoryTree::open(directory)?;
    *deferred = staging::stage(directory, root, manifest)?;
    for entry in manifest.entries.iter().rev() {
        if below(WORKDIR_CHANGES, &entry.path).is_none_or(|path| !deferred.staged.contains(path)) {
            warnings.extend(apply(&tree, root, manifest, entry)?);
        }
    }
    remove(&directory.join(OsStr::from_bytes(WORKDIR_ORIGINALS)))?;
    remove(&root.upper)?;
    create_parents(root, parent(workdir))?;
    fs::rename(
        directory.join(OsStr::from_bytes(WORKDIR_CHANGES)),
        root.upper.join(OsStr::from_bytes(workdir)),
    )?;
    warnings.truncate(WARNINGS_MAX);
    Ok(warnings)
}

/// A file that an upgrade has changed takes precedence, or an edit could hide the new program.
fn apply(
    tree: &DirectoryTree,
    root: &RootLayout,
    manifest: &Manifest,
    entry: &ManifestEntry,
) -> Result<Option<String>> {
    let saved = &entry.path[..];
    let Some(path) = below(WORKDIR_CHANGES, saved).map(|path| root.in_root(path)) else {
        return Ok(None);
    };
    let is_deleted = matches!(&entry.kind, EntryKind::Symlink(target) if target == DELETED);
    if is_deleted {
        unless_done(unlinkat(&tree.0, saved, AtFlags::empty()))?;
    }
    let original = match root.original(&path)? {
        Some(original) if !original.is_directory() || entry.kind != EntryKind::Directory => {
            original
        }
        _ => return Ok(None),
    };
    let marker = join(
        WORKDIR_ORIGINALS,
        root.tree_digest(&original)?.to_string().as_bytes(),
    );
    if manifest.position(&marker).is_some() {
        if is_deleted {
            mknodat(&tree.0, saved, FileType::CharacterDevice, Mode::empty(), 0)?;
        }
        return Ok(None);
    }
    let name = display(&path);
    if is_deleted {
        return Ok(Some(format!(
            "an upgrade restored {name}, which the agent had deleted"
        )));
    }
    let aside = [saved, CONFLICT_SUFFIX.as_bytes()].concat();
    unless_done(renameat(&tree.0, saved, &tree.0, &aside[..]))?;
    Ok(Some(format!(
        "an upgrade replaced {name}; the agent's version is {name}{CONFLICT_SUFFIX}"
    )))
}

/// The helper process repeats an operation from its start.
pub(super) fn unless_done(result: rustix::io::Result<()>) -> rustix::io::Result<()> {
    match result {
        Err(Errno::NOENT) => Ok(()),
        result => result,
    }
}

pub(crate) fn remove(path: &Path) -> io::Result<()> {
    if let Some((parent, name)) = path.parent().zip(path.file_name())
        && path.symlink_metadata().is_ok()
    {
        remove_tree(File::open(parent)?, name)?;
    }
    Ok(())
}

/// A directory in the upper layer hides the owner and mode of the original, so it copies them.
fn create_parents(root: &RootLayout, path: &[u8]) -> Result<()> {
    let (target, mut mode) = (root.upper.join(OsStr::from_bytes(path)), 0o755);
    fs::create_dir_all(&target)?;
    if !path.is_empty() {
        create_parents(root, parent(path))?;
        if let Some(original) = root.original(path)?.filter(OriginalFile::is_directory) {
            lchown(
                &target,
                Some(original.stat.st_uid),
                Some(original.stat.st_gid),
            )?;
            mode = original.stat.st_mode & 0o1777;
        }
    }
    Ok(fs::set_permissions(target, Permissions::from_mode(mode))?)
}
