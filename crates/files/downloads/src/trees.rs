//! Uploaded directories in `SCOPE/trees/SHA256`. `objects` links to each file's content, `held`
//! marks a complete upload and is hard-linked by each job, and `layer/work` is built on first use.
//! `SCOPE/bytecode/KEY` holds compiled copies of trees, and is retained in the same way.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use prism_fs::{FileLock, entries, private_dir, replace};
use prism_objects::{UseTime, pin};
use prism_spec::{Manifest, ManifestEntry, limits};

use crate::error::invalid;
use crate::store::{Peers, Scope, UNUSED_TTL};

/// A locked tree whose objects are all stored locally.
#[derive(Debug)]
pub struct Tree {
    scope: Scope,
    dir: PathBuf,
    sha256: String,
    _lock: FileLock,
}

impl Scope {
    /// Opens a tree, fetching its missing objects from peers.
    ///
    /// # Errors
    /// Fails if no node has one of the objects, or the manifest is invalid.
    pub fn tree(&self, sha256: &str, peers: &dyn Peers) -> io::Result<Tree> {
        let dir = self.digest_path("trees", sha256)?;
        let _lock = FileLock::directory(&dir)?;
        if !dir.join("held").exists()
            && let Err(e) = self.fetch_tree(sha256, &dir, peers)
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

    /// Stores a manifest that was built on this node, and returns the digest that opens its tree.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn add_manifest(&self, manifest: &Manifest) -> io::Result<String> {
        let bytes = manifest.to_bytes();
        let (sha256, _) = prism_objects::sha256_of(bytes.as_slice())?;
        if self.missing_from(&sha256)?.is_some() {
            private_dir(&self.0.join("objects"))?;
            self.objects().put(&[(sha256.clone(), bytes.as_slice())])?;
        }
        Ok(sha256)
    }

    fn fetch_tree(&self, sha256: &str, dir: &Path, peers: &dyn Peers) -> io::Result<()> {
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

    /// Returns the directory for the bytecode with this key. It is retained for as long as the
    /// directory `holder` exists.
    ///
    /// # Errors
    /// Fails if the key is not a digest, or on a disk error.
    pub fn hold_bytecode(&self, key: &str, holder: &Path) -> io::Result<PathBuf> {
        let dir = self.digest_path("bytecode", key)?;
        let (_lock, held) = (FileLock::directory(&dir)?, dir.join("held"));
        if !held.exists() {
            File::create(&held)?;
        }
        private_dir(holder)?;
        pin(&held, &holder.join(key))?;
        Ok(dir)
    }

    pub(crate) fn sweep_trees(&self) {
        let kinds = ["trees", "bytecode"].map(|kind| entries(&self.0.join(kind)));
        for (_, dir) in kinds.into_iter().flatten() {
            let (held, lock) = (dir.join("held"), FileLock::try_directory(&dir));
            if lock.is_some()
                && UseTime::Changed.idle_for(if held.exists() { &held } else { &dir })
                    > Some(UNUSED_TTL)
            {
                // This order ensures that a tree left half removed by a crash does not look complete.
                let _ = fs::rename(dir.join("layer"), dir.join("unfinished"));
                let _ = fs::remove_file(held);
                let _ = fs::remove_dir_all(&dir);
            }
        }
    }
}

impl Tree {
    /// Pins the tree for as long as the directory `holder` exists.
    pub fn hold(&self, holder: &Path) -> io::Result<()> {
        private_dir(holder)?;
        pin(&self.dir.join("held"), &holder.join(&self.sha256))
    }

    /// Returns a layer directory that contains the tree as `work`, building it on first use.
    pub fn layer(&self) -> io::Result<PathBuf> {
        let (layer, new) = (self.dir.join("layer"), self.dir.join("unfinished"));
        if layer.exists() {
            return Ok(layer);
        }
        // Prevent two trees from setting a shared object's modification time concurrently.
        let _lock = FileLock::directory(&self.scope.0.join("objects"))?;
        // Remove any leftovers from a crash.
        let _ = fs::remove_dir_all(&new);
        self.build(&new.join("work"), true)?;
        fs::rename(&new, &layer)?;
        Ok(layer)
    }

    /// Creates the directory `to` with copies of the files, unless it exists. Unlike a layer, it
    /// shares nothing with the store, so it suits programs that cannot be kept from writing to it.
    pub fn copy_to(&self, to: &Path) -> io::Result<()> {
        if to.exists() {
            return Ok(());
        }
        let new = to.with_extension("unfinished");
        // Remove any leftovers from a crash.
        let _ = fs::remove_dir_all(&new);
        self.build(&new, false)?;
        fs::rename(&new, to)
    }

    fn build(&self, root: &Path, may_link: bool) -> io::Result<()> {
        let (objects, mut copies) = (self.dir.join("objects"), Vec::new());
        let manifest = Manifest::parse(&fs::read(objects.join(&self.sha256))?).map_err(invalid)?;
        create_readable_dir(root)?;
        for entry in &manifest.entries {
            let path = root.join(&entry.path);
            create_readable_dir(path.parent().unwrap_or(root))?;
            match (&entry.sha256, &entry.link) {
                (Some(sha256), _) => {
                    let is_copy = link_or_copy(&objects.join(sha256), entry, &path, may_link)?;
                    copies.extend(is_copy.then_some(path));
                }
                (None, Some(target)) => std::os::unix::fs::symlink(target, path)?,
                (None, None) => create_readable_dir(&path)?,
            }
        }
        prism_fs::sync_batch(&copies)
    }
}

/// Creates a world-readable directory and its parents, regardless of the umask.
fn create_readable_dir(dir: &Path) -> io::Result<()> {
    if fs::symlink_metadata(dir).is_ok_and(|meta| meta.is_dir()) {
        return Ok(());
    }
    dir.parent().map_or(Ok(()), create_readable_dir)?;
    fs::create_dir(dir)?;
    fs::set_permissions(dir, Permissions::from_mode(0o755))
}

/// Hard-links an object to `to`, or copies it if it already has a different mode or time. Returns
/// whether it was copied.
fn link_or_copy(
    object: &Path,
    entry: &ManifestEntry,
    to: &Path,
    may_link: bool,
) -> io::Result<bool> {
    let (mode, time) = (
        if entry.executable { 0o755 } else { 0o644 },
        UNIX_EPOCH + Duration::from_millis(entry.modified.0),
    );
    let mut file = File::open(object)?;
    let meta = file.metadata()?;
    let current_mode = meta.permissions().mode() & 0o777;
    let can_link = current_mode == prism_objects::INITIAL_MODE
        || (current_mode, meta.modified()?) == (mode, time);
    let is_copy = !may_link || !can_link || fs::hard_link(object, to).is_err();
    if is_copy {
        let mut copy = File::create_new(to)?;
        io::copy(&mut file, &mut copy)?;
        file = copy;
    }
    file.set_modified(time)?;
    file.set_permissions(Permissions::from_mode(mode))?;
    Ok(is_copy)
}
