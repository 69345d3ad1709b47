//! A pool of empty sandbox scratch directories, created in advance and reused because creating and
//! removing directories is slow.

use std::collections::BTreeSet;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

use prism_runtime::HostFiles;
use rustix::process::{getegid, geteuid};

use crate::inode_placement::each_apart;

/// Makes a directory in which all that is made has this account's group. A shared folder, or a pod's volume, hands down another, which a
/// sandbox has no number for.
///
/// # Errors
/// The disk's.
pub fn make_own(dir: &Path) -> io::Result<()> {
    std::fs::create_dir_all(dir)?;
    let meta = std::fs::metadata(dir)?;
    if meta.mode() & SETGID == 0 {
        return Ok(());
    }
    if !geteuid().is_root() && meta.gid() != getegid().as_raw() {
        regroup(dir, meta.gid());
    }
    std::fs::set_permissions(dir, Permissions::from_mode(meta.mode() & !SETGID))
}

const SETGID: u32 = 0o2000;

/// Takes back what Kubernetes gives to a pod's group at each start. What cannot be changed is named by the sandbox that needs it.
fn regroup(top: &Path, given: u32) {
    let mut dirs = vec![top.to_owned()];
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
            let Some(meta) = entry.metadata().ok().filter(|meta| meta.gid() == given) else {
                continue;
            };
            let _ = lchown(entry.path(), None, Some(getegid().as_raw()));
            if meta.is_dir() {
                dirs.push(entry.path());
            }
        }
    }
}

/// Most that are kept.
const KEPT_MAX: usize = 1024;

/// How many are made ahead.
const AHEAD: usize = 64;

/// The empty ones.
#[derive(Debug)]
pub(crate) struct Spares {
    dir: PathBuf,
    kept: Mutex<Kept>,
}

#[derive(Debug, Default)]
struct Kept {
    free: BTreeSet<u64>,
    next: u64,
}

impl Spares {
    /// None yet. `dir` is theirs alone and is begun anew.
    pub(crate) fn open(dir: PathBuf) -> io::Result<Self> {
        remove_dir(&dir)?;
        make_own(&dir)?;
        each_apart(&dir)?;
        let kept = Mutex::default();
        Ok(Self { dir, kept })
    }

    fn lock(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().expect("no holder of this lock panics")
    }

    fn at(&self, n: u64) -> PathBuf {
        self.dir.join(n.to_string())
    }

    fn next(&self) -> u64 {
        let mut kept = self.lock();
        kept.next += 1;
        kept.next
    }

    /// Makes some ahead. Blocking.
    pub(crate) fn fill(&self, files: &dyn HostFiles) {
        while self.lock().free.len() < AHEAD {
            let n = self.next();
            if !files.fresh(&self.at(n)) {
                return;
            }
            self.lock().free.insert(n);
        }
    }

    /// Puts an empty one at `to`, if there is one and `to` is not taken; else the engine makes a new one there.
    pub(crate) fn take(&self, to: &Path) {
        if to.exists() {
            return;
        }
        let spare = self.lock().free.pop_last();
        if let Some(n) = spare
            && let Err(e) = std::fs::rename(self.at(n), to)
        {
            tracing::debug!(error = %e, "a spare scratch directory could not be used");
        }
    }

    /// Keeps the one of an ended sandbox if it can be used again, and removes it if not. Blocking.
    pub(crate) fn give(&self, files: &dyn HostFiles, from: &Path) -> io::Result<()> {
        let few = self.lock().free.len() < KEPT_MAX;
        match few.then(|| self.next()) {
            Some(n) if from.exists() && files.recycle(from, &self.at(n)) => {
                self.lock().free.insert(n);
                Ok(())
            }
            _ => files.discard(from).map_err(io::Error::other),
        }
    }
}

fn remove_dir(path: &Path) -> io::Result<()> {
    match std::fs::remove_dir_all(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        _ => Ok(()),
    }
}
