//! Unsandboxed tasks see volumes as symlinks, which commands such as `sed -i` and `mv` replace.
//! When the task finishes, this module copies the replacement to the volume and leaves the volume's
//! other files intact.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use prism_runtime::Volume;
use prism_types::{LateFailure, RunReport};

/// Copies replacements to their volumes before the scratch directory is removed. The task fails if
/// that fails. Blocking.
pub(crate) fn copy_back(scratch: &Path, report: &mut RunReport) {
    let links = scratch.join(Volume::LINKS);
    if !links.is_dir() {
        return;
    }
    if let Err(error) = copy_replacements(&links, &scratch.join("work")) {
        report.fail_late(LateFailure::Unsaved, &error.to_string());
    }
}

fn copy_replacements(links: &Path, work: &Path) -> io::Result<()> {
    for entry in fs::read_dir(links)? {
        let entry = entry?;
        let replacement = work.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_replacements(&entry.path(), &replacement)?;
        } else if replacement
            .symlink_metadata()
            .is_ok_and(|m| !m.is_symlink())
        {
            let volume = fs::read_link(entry.path())?;
            copy(&replacement, &volume).map_err(|e| {
                let volume = volume.display();
                io::Error::other(format!(
                    "the task replaced the link to {volume}, and the replacement could not be copied there: {e}"
                ))
            })?;
        }
    }
    Ok(())
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let source = from.symlink_metadata()?;
    let is_same =
        |target: fs::Metadata| (target.dev(), target.ino()) == (source.dev(), source.ino());
    if to.metadata().is_ok_and(is_same) {
        // Both paths are the same inode. Copying a file onto itself would truncate it.
        return Ok(());
    }
    if source.is_dir() {
        fs::create_dir_all(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            let (from, to) = (from.join(&name), to.join(&name));
            // Do not write through a symlink that the task never saw. Its target may be outside the volume.
            if to.is_symlink() || (from.is_symlink() && to.is_file()) {
                fs::remove_file(&to)?;
            }
            copy(&from, &to)?;
        }
    } else if source.is_symlink() {
        std::os::unix::fs::symlink(fs::read_link(from)?, to)?;
    } else if source.is_file() {
        // `fs::copy` would fail on a file that this account can write but does not own.
        let is_new = !to.exists();
        io::copy(&mut fs::File::open(from)?, &mut fs::File::create(to)?)?;
        if is_new {
            fs::set_permissions(to, source.permissions())?;
        }
    }
    Ok(())
}
