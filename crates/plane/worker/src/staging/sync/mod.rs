//! Copies the changes between two uploaded trees into a volume, and leaves all other files alone.
//!
//! Beside the volume's `data`, `synced` lists the last complete tree and `syncing` an interrupted
//! one. `replaced` keeps the last version of each file that both a program and the tree changed.

mod entry;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;

use prism_spec::{Manifest, limits};

use super::volume_files::{LockedVolume, if_present};
use entry::SyncedEntry;

const COMPLETE: &str = "synced";
const PENDING: &str = "syncing";
const MAX_ENTRIES: usize = 2 * limits::TREE_FILES_MAX;

/// Entries by path, including all directories. Parents sort before their children.
type TreeListing = BTreeMap<String, SyncedEntry>;
/// Opens content by its digest.
type ContentOpener<'a> = &'a dyn Fn(&str) -> io::Result<File>;

fn listing(manifest: Manifest) -> io::Result<TreeListing> {
    let mut all = TreeListing::new();
    for entry in manifest.entries {
        for (end, _) in entry.path.rmatch_indices('/') {
            if all
                .insert(entry.path[..end].to_owned(), SyncedEntry::Directory)
                .is_some()
            {
                break;
            }
        }
        let synced = match (entry.sha256, entry.link) {
            (Some(sha256), _) => SyncedEntry::File {
                sha256,
                size: entry.size,
                executable: entry.executable,
            },
            (None, Some(target)) => SyncedEntry::Link(target),
            (None, None) => SyncedEntry::Directory,
        };
        all.insert(entry.path, synced);
        if all.len() > MAX_ENTRIES {
            return Err(io::Error::other(format!(
                "the upload has more than {MAX_ENTRIES} files and directories"
            )));
        }
    }
    Ok(all)
}

fn naming(path: &str) -> impl Fn(io::Error) -> io::Error {
    move |e| io::Error::new(e.kind(), format!("{path:?}: {e}"))
}

impl LockedVolume {
    pub(super) fn was_synced(&self) -> bool {
        self.dir.join(COMPLETE).exists() && !self.dir.join(PENDING).exists()
    }

    #[doc(hidden)]
    pub fn sync(&self, manifest: Manifest, open: ContentOpener<'_>) -> io::Result<()> {
        let (old, new) = (self.recover_listing()?, listing(manifest)?);
        if old == new && self.was_synced() {
            return Ok(());
        }
        self.save_listing(PENDING, &new)?;
        for (path, entry) in old.iter().rev() {
            if new
                .get(path)
                .is_none_or(|next| next.is_directory() != entry.is_directory())
            {
                entry.remove_unmodified(self, path).map_err(naming(path))?;
            }
        }
        for (path, entry) in &new {
            if old.get(path) != Some(entry) {
                entry
                    .install(self, path, old.get(path), open)
                    .map_err(naming(path))?;
            }
        }
        self.flush()?;
        fs::rename(self.dir.join(PENDING), self.dir.join(COMPLETE))?;
        File::open(&self.dir)?.sync_all()
    }

    /// Creates a missing subpath as a directory, unless the tree has a file there.
    pub fn create_subpath(&self, path: &str) -> io::Result<()> {
        let at = self.create_parents(path)?;
        if at.metadata()?.is_none()
            && self
                .load_listing(COMPLETE)?
                .unwrap_or_default()
                .get(path)
                .is_none_or(SyncedEntry::is_directory)
        {
            self.create_directory(&at)?;
        }
        Ok(())
    }

    /// The last complete listing, with the changes that an interrupted sync has made.
    fn recover_listing(&self) -> io::Result<TreeListing> {
        let mut synced = self.load_listing(COMPLETE)?.unwrap_or_default();
        let Some(pending) = self.load_listing(PENDING)? else {
            return Ok(synced);
        };
        let paths = synced
            .keys()
            .chain(pending.keys().filter(|path| !synced.contains_key(*path)));
        let changed = Vec::from_iter(
            paths
                .filter(|path| synced.get(*path) != pending.get(*path))
                .cloned(),
        );
        for path in changed {
            let found = self.find(&path).and_then(|at| match at {
                Some(at) => Ok(at.metadata()?.map(|_| at)),
                None => Ok(None),
            });
            match (found, pending.get(&path)) {
                (Ok(None), _) => {
                    synced.remove(&path);
                }
                (Ok(Some(at)), Some(entry)) if entry.is_installed(&at)? => {
                    synced.insert(path.clone(), entry.clone());
                }
                // A path that the interrupted sync could not reach must not prevent a rollback.
                (Err(e), _) if e.kind() != io::ErrorKind::PermissionDenied => {
                    return Err(naming(&path)(e));
                }
                _ => {}
            }
        }
        self.flush()?;
        self.save_listing(COMPLETE, &synced)?;
        Ok(synced)
    }

    fn load_listing(&self, name: &str) -> io::Result<Option<TreeListing>> {
        let bytes = if_present(fs::read(self.dir.join(name)))?;
        Ok(bytes
            .map(|bytes| serde_json::from_slice::<TreeListing>(&bytes))
            .transpose()?)
    }

    fn save_listing(&self, name: &str, listing: &TreeListing) -> io::Result<()> {
        prism_content::replace(&self.dir.join(name), &serde_json::to_vec(listing)?)
    }
}
