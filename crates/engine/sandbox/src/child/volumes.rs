//! Folders and files of the host that a run sees in its root.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path};

use prism_runtime::{Launch, Volume};
use prism_sys::mounts::{self, Tree};

use super::{Context, Named, Place, Step};
use crate::owners::Owners;
use crate::slots::IDS;

/// One of them, taken from the host's tree.
pub struct Source {
    tree: Tree,
    is_folder: bool,
    volume: Volume,
}

/// Takes those of a launch, while the host's tree is still there.
pub fn open(ctx: &Context<'_>, place: &Place<'_>, launch: &Launch) -> Step<Vec<Source>> {
    let take = |volume: Volume| {
        let named = format_args!("show {}", volume.path.display());
        if !volume.read_only && matches!(ctx.template.owners, Owners::Given(_)) {
            return Err(unwritable(
                &volume,
                "before Linux 5.12 tasks of root can write in no folder of the machine",
            ));
        }
        let found = fs::metadata(&volume.path).step(named)?;
        if ctx.template.owners != Owners::Same {
            check_owner(&volume, &found)?;
        }
        let is_folder = found.is_dir();
        let mut tree = mounts::clone_tree(&volume.path, true).step(named)?;
        // Its files belong to the same numbers inside as on the host, so that root is root; where that cannot be, to nobody.
        let ids = place.user.filter(|_| ctx.template.owners != Owners::Same);
        let shown = ids.is_some() && tree.restrict(volume.read_only, ids).is_ok();
        if ids.is_some() && !shown && !volume.read_only {
            return Err(unwritable(
                &volume,
                "tasks of root cannot write on its kind of file system, on which this kernel maps no ids",
            ));
        }
        if !shown {
            tree.restrict(volume.read_only, None).step(named)?;
        }
        Ok(Source {
            tree,
            is_folder,
            volume,
        })
    };
    launch.volumes().map(take).collect()
}

/// What belongs to an id that a sandbox does not have, as those of a directory service do, is a stranger's even to root inside.
fn check_owner(volume: &Volume, found: &fs::Metadata) -> Step<()> {
    let id = found.uid().max(found.gid());
    if id < IDS || (volume.read_only && found.mode() & 0o004 != 0) {
        return Ok(());
    }
    Err(format!(
        "show {}: it belongs to the id {id}, and to tasks of root what belongs to ids from {IDS} on is a stranger's: run this as its owner or with `isolation: none`",
        volume.path.display()
    ))
}

fn unwritable(volume: &Volume, why: &str) -> String {
    let path = volume.path.display();
    format!(
        "show {path}: {why}: run this as an ordinary account or with `isolation: none`, or show it read-only ({path}:ro)"
    )
}

/// Mounts them in the root that is being built at `root`, over places that are made for them.
pub fn show(sources: &[Source], root: &Path) -> Step<()> {
    for source in sources {
        let at = &source.volume.at;
        let named = format_args!("show {} at {}", source.volume.path.display(), at.display());
        let mut target = root.to_owned();
        // Everywhere the one is a link to the other.
        let in_run = at
            .strip_prefix("/var/run")
            .map(|r| Path::new("run").join(r));
        let mut parts = in_run.as_ref().unwrap_or(at).components().peekable();
        while let Some(part) = parts.next() {
            let Component::Normal(name) = part else {
                continue;
            };
            target.push(name);
            let is_last = parts.peek().is_none();
            if is_last && target.is_symlink() {
                // Such as /etc/localtime. It goes from this run's own files only.
                fs::remove_file(&target).step(named)?;
            }
            make(&target, is_last && !source.is_folder).step(named)?;
        }
        source.tree.attach(&target).step(named)?;
    }
    Ok(())
}

/// Makes a place, unless it is there. A link of an image could lead anywhere.
fn make(target: &Path, is_file: bool) -> io::Result<()> {
    let found = match fs::symlink_metadata(target) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            return match is_file {
                true => fs::write(target, ""),
                false => fs::create_dir(target),
            };
        }
        found => found?,
    };
    let fits = if is_file {
        found.is_file()
    } else {
        found.is_dir()
    };
    match fits {
        true => Ok(()),
        false => Err(io::Error::other("something else is there")),
    }
}
