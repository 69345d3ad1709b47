//! Unsandboxed tasks see volumes as symlinks, which commands such as `sed -i` and `mv` replace.
//! When the task finishes, this module copies the replacement to the volume and leaves the volume's
//! other files intact.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use prism_runtime::Volume;
use prism_types::{ExitStatus, RunReport};

/// Copies it, before the scratch directory goes. A task whose work cannot be kept has not ended well. Blocking.
pub(crate) fn keep(scratch: &Path, report: &mut RunReport) {
    let links = scratch.join(Volume::LINKS);
    if !links.is_dir() {
        return;
    }
    if let Err(why) = beneath(&links, &scratch.join("work")) {
        report.add_detail(&why.to_string());
        if report.exit == ExitStatus::Code(0) {
            report.exit = ExitStatus::Code(1);
        }
    }
}

fn beneath(links: &Path, work: &Path) -> io::Result<()> {
    for entry in fs::read_dir(links)? {
        let entry = entry?;
        let own = work.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            beneath(&entry.path(), &own)?;
        } else if own.symlink_metadata().is_ok_and(|m| !m.is_symlink()) {
            let volume = fs::read_link(entry.path())?;
            copy(&own, &volume).map_err(|e| {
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
    let found = from.symlink_metadata()?;
    let is_same = |there: fs::Metadata| (there.dev(), there.ino()) == (found.dev(), found.ino());
    if to.metadata().is_ok_and(is_same) {
        // A hard link, or seen through one: a copy onto itself would empty it.
        return Ok(());
    }
    if found.is_dir() {
        fs::create_dir_all(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            let (from, to) = (from.join(&name), to.join(&name));
            // The task saw no link there: what that leads to, which may be outside the volume, is not what it wrote to.
            if to.is_symlink() || (from.is_symlink() && to.is_file()) {
                fs::remove_file(&to)?;
            }
            copy(&from, &to)?;
        }
    } else if found.is_symlink() {
        std::os::unix::fs::symlink(fs::read_link(from)?, to)?;
    } else if found.is_file() {
        // Not `fs::copy`, which fails on a file that this account may write and does not own.
        let is_new = !to.exists();
        io::copy(&mut fs::File::open(from)?, &mut fs::File::create(to)?)?;
        if is_new {
            fs::set_permissions(to, found.permissions())?;
        }
    }
    Ok(())
}
