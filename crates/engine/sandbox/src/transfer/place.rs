//! Resolves an archive entry's destination to an open directory and a name, without following
//! links.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::{self as at, AtFlags, Gid, Mode, OFlags, Stat, Timespec, Timestamps, Uid};
use rustix::io::Errno;

const FOLDER: OFlags = OFlags::DIRECTORY
    .union(OFlags::NOFOLLOW)
    .union(OFlags::CLOEXEC);

/// A name, and what is being made beside it. That is removed unless it was put in its place.
pub(super) struct StagedPath {
    pub(super) dir: OwnedFd,
    pub(super) name: OsString,
    beside: Option<String>,
}

/// Opens a folder beneath another, and makes what is missing on the way.
pub(super) fn descend(mut dir: OwnedFd, path: &Path, inherits_owner: bool) -> io::Result<OwnedFd> {
    for name in path {
        let open = |dir: &OwnedFd| at::openat(dir, name, FOLDER | OFlags::PATH, Mode::empty());
        dir = match open(&dir) {
            Err(Errno::NOENT) => {
                let new = StagedPath {
                    dir,
                    name: name.to_owned(),
                    beside: None,
                };
                match at::mkdirat(&new.dir, name, Mode::from_raw_mode(0o755)) {
                    Ok(()) if inherits_owner => new.own_like(&at::fstat(&new.dir)?),
                    // Another copy may have made it meanwhile.
                    Ok(()) | Err(Errno::EXIST) => {}
                    Err(e) => return Err(e.into()),
                }
                open(&new.dir)?
            }
            found => found?,
        };
    }
    Ok(dir)
}

impl StagedPath {
    /// That of a path of plain names beneath `top`; folders on the way are made.
    pub(super) fn of(top: &OwnedFd, path: &Path, inherits_owner: bool) -> io::Result<Self> {
        let dir = descend(
            top.try_clone()?,
            path.parent().unwrap_or(Path::new("")),
            inherits_owner,
        )?;
        let name = path.file_name().unwrap_or(OsStr::new(".")).to_owned();
        Ok(Self {
            dir,
            name,
            beside: None,
        })
    }

    /// What is there now.
    pub(super) fn stat(&self) -> Option<Stat> {
        at::statat(&self.dir, &self.name, AtFlags::SYMLINK_NOFOLLOW).ok()
    }

    /// The folder that is there.
    pub(super) fn folder(&self) -> io::Result<File> {
        Ok(at::openat(&self.dir, &self.name, FOLDER, Mode::empty())?.into())
    }

    /// Makes something under a name of its own, which [`StagedPath::commit`] puts in place.
    pub(super) fn make<T>(
        &mut self,
        make: impl FnOnce(&OwnedFd, &str) -> Result<T, Errno>,
    ) -> io::Result<T> {
        let mut random = [0; 8];
        rustix::rand::getrandom(&mut random, rustix::rand::GetRandomFlags::empty())?;
        let name = format!(".prism-copy-{:x}", u64::from_ne_bytes(random));
        let made = make(&self.dir, &name)?;
        self.beside = Some(name);
        Ok(made)
    }

    fn newest(&self) -> &OsStr {
        self.beside.as_ref().map_or(&self.name, OsStr::new)
    }

    /// Gives it the owner of something else, where this process may.
    pub(super) fn own_like(&self, other: &Stat) {
        let (user, group) = (Uid::from_raw(other.st_uid), Gid::from_raw(other.st_gid));
        let _stays_ours = at::chownat(
            &self.dir,
            self.newest(),
            Some(user),
            Some(group),
            AtFlags::SYMLINK_NOFOLLOW,
        );
    }

    /// Sets its time, on a file system that lets it.
    pub(super) fn date(&self, time: Timespec) {
        let times = Timestamps {
            last_access: time,
            last_modification: time,
        };
        let _stays_now = at::utimensat(&self.dir, self.newest(), &times, AtFlags::SYMLINK_NOFOLLOW);
    }

    pub(super) fn commit(self) -> io::Result<()> {
        let moved = at::renameat(&self.dir, self.newest(), &self.dir, &self.name);
        moved.map_err(|e| {
            let why = match e {
                Errno::BUSY => "it is a mount point",
                Errno::PERM if self.stat().is_some() => "it is a mount point or belongs to another user",
                _ => return e.into(),
            };
            let text = format!(
                "cannot replace the existing file because {why}: copy into a directory, or use `cp BOX:FILE - > FILE`"
            );
            io::Error::new(e.kind(), text)
        })
    }
}

impl Drop for StagedPath {
    fn drop(&mut self) {
        if let Some(name) = &self.beside {
            let _gone_if_committed = at::unlinkat(&self.dir, name, AtFlags::empty());
        }
    }
}
