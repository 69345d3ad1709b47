//! Uploaded directories in `SCOPE/trees/SHA256`. `objects` links to each file's content, `held`
//! marks a complete upload and is hard-linked by each job, and `layer/work` is built on first use.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use prism_fs::{FileLock, entries, private_dir, replace};
use prism_objects::{UseTime, pin};
use prism_spec::{Manifest, ManifestEntry, limits};

use crate::error::invalid;
use crate::store::{KEPT_UNUSED, Peers, Scope};

/// One whose contents are all here.
#[derive(Debug)]
pub struct Tree {
    scope: Scope,
    dir: PathBuf,
    sha256: String,
    _lock: FileLock,
}

impl Scope {
    /// Gets what it lacks of a tree.
    ///
    /// # Errors
    /// When nobody has a part of it, or its manifest is none.
    pub fn tree(&self, sha256: &str, peers: &dyn Peers) -> io::Result<Tree> {
        let dir = self.at("trees", sha256)?;
        let _lock = FileLock::directory(&dir)?;
        if !dir.join("held").exists()
            && let Err(e) = self.gather(sha256, &dir, peers)
        {
            fs::remove_dir_all(&dir)?;
            return Err(e);
        }
        Ok(Tree {
            scope: self.clone(),
            dir,
            sha256: sha256.to_owned(),
            _lock,
        })
    }

    fn gather(&self, sha256: &str, dir: &Path, peers: &dyn Peers) -> io::Result<()> {
        let manifest = Manifest::parse(&self.document(sha256, limits::MANIFEST_MAX, peers)?)
            .map_err(invalid)?;
        let files = manifest.files().map(|(sha256, file)| (sha256, file.size));
        peers.fetch(self, &Vec::from_iter(files), &|_| ())?;
        let objects = dir.join("objects");
        private_dir(&objects)?;
        for sha256 in manifest.files().map(|(sha256, _)| sha256).chain([sha256]) {
            pin(&self.object(sha256)?, &objects.join(sha256))?;
        }
        prism_fs::sync(objects)?;
        replace(&dir.join("held"), b"")
    }

    pub(crate) fn sweep_trees(&self) {
        for (_, dir) in entries(&self.0.join("trees")) {
            let (held, lock) = (dir.join("held"), FileLock::try_directory(&dir));
            if lock.is_some()
                && UseTime::Changed.idle_for(if held.exists() { &held } else { &dir })
                    > Some(KEPT_UNUSED)
            {
                // In this order, what a crash leaves is not taken for whole.
                let _ = fs::rename(dir.join("layer"), dir.join("unfinished"));
                let _ = fs::remove_file(held);
                let _ = fs::remove_dir_all(&dir);
            }
        }
    }
}

impl Tree {
    /// Keeps it for as long as the folder `holder` is there.
    ///
    /// # Errors
    /// The disk's.
    pub fn hold(&self, holder: &Path) -> io::Result<()> {
        private_dir(holder)?;
        pin(&self.dir.join("held"), &holder.join(&self.sha256))
    }

    /// A folder that has it as `work`.
    ///
    /// # Errors
    /// The disk's.
    pub fn layer(&self) -> io::Result<PathBuf> {
        let (layer, new, objects) = (
            self.dir.join("layer"),
            self.dir.join("unfinished"),
            self.dir.join("objects"),
        );
        if layer.exists() {
            return Ok(layer);
        }
        let manifest = Manifest::parse(&fs::read(objects.join(&self.sha256))?).map_err(invalid)?;
        // Two trees must not give one content its time at once.
        let _lock = FileLock::directory(&self.scope.0.join("objects"))?;
        let _of_a_crash = fs::remove_dir_all(&new);
        let (top, mut copies) = (new.join("work"), Vec::new());
        open_dir(&top)?;
        for entry in &manifest.entries {
            let path = top.join(&entry.path);
            open_dir(path.parent().unwrap_or(&top))?;
            match (&entry.sha256, &entry.link) {
                (Some(sha256), _) => {
                    copies.extend(place(&objects.join(sha256), entry, &path)?.then_some(path))
                }
                (None, Some(target)) => std::os::unix::fs::symlink(target, path)?,
                (None, None) => open_dir(&path)?,
            }
        }
        prism_fs::sync_batch(&copies)?;
        fs::rename(&new, &layer)?;
        Ok(layer)
    }
}

/// Makes a folder that everybody may read, whatever the umask.
fn open_dir(dir: &Path) -> io::Result<()> {
    if fs::symlink_metadata(dir).is_ok_and(|meta| meta.is_dir()) {
        return Ok(());
    }
    dir.parent().map_or(Ok(()), open_dir)?;
    fs::create_dir(dir)?;
    fs::set_permissions(dir, Permissions::from_mode(0o755))
}

/// Links a content to its place, or copies it where it has another mode or time already. Answers whether it is a copy.
fn place(object: &Path, entry: &ManifestEntry, to: &Path) -> io::Result<bool> {
    let (mode, time) = (
        if entry.executable { 0o755 } else { 0o644 },
        UNIX_EPOCH + Duration::from_millis(entry.modified.0),
    );
    let mut file = File::open(object)?;
    let meta = file.metadata()?;
    let has = meta.permissions().mode() & 0o777;
    let suits = has == prism_objects::INITIAL_MODE || (has, meta.modified()?) == (mode, time);
    let is_copy = !suits || fs::hard_link(object, to).is_err();
    if is_copy {
        let mut copy = File::create_new(to)?;
        io::copy(&mut file, &mut copy)?;
        file = copy;
    }
    file.set_modified(time)?;
    file.set_permissions(Permissions::from_mode(mode))?;
    Ok(is_copy)
}
