//! Images that the cluster built. `built/DIGEST` is a durable copy: an OCI layout that is never
//! evicted, and is complete once it has a `held` file. To run an image, a node pulls it as usual.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use prism_fs::{FileLock, entries, if_found, private_dir};
use prism_image::StartConfig;
use prism_objects::{UseTime, pin};
use prism_types::BuiltImage;

use super::download::{Document, Download};
use super::inspect::read_verified;
use super::{ImageCache, Progress};
use crate::Peers;
use crate::error::invalid;

/// Stands for the name of a pulled built image. Real names belong to namespaces.
pub(super) const BUILT_NAME: &str = "+built";
const BLOBS: &str = "blobs/sha256";
/// Every server keeps an image's settings in memory.
const SETTINGS_MAX: usize = 64 << 10;

impl ImageCache {
    fn download_built(
        &self,
        digest: &str,
        dir: &Path,
        peers: &dyn Peers,
        unpack: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let download = Download {
            scope: &self.scope,
            repositories: None,
            peers,
            progress: &Progress::default(),
            max_size: self.max_size,
        };
        self.relink(&self.scope.digest_path("built", digest)?)?;
        download.layout(digest, dir, unpack)
    }

    /// Restores a copy's blobs to the object directory, from which other nodes read. An object that
    /// was published again is another file, which the copy's link does not protect.
    fn relink(&self, dir: &Path) -> io::Result<()> {
        for (sha256, held) in entries(&dir.join(BLOBS)) {
            if let Ok(object) = self.scope.object(&sha256)
                && !object.exists()
            {
                private_dir(&self.scope.0.join("objects"))?;
                pin(&held, &object)?;
            }
        }
        Ok(())
    }

    /// Like [`Self::pull`], but never contacts a registry.
    ///
    /// # Errors
    /// Fails if no node has a blob, or if `unpack` fails.
    pub fn pull_built(
        &self,
        digest: &str,
        holder: Option<&Path>,
        peers: &dyn Peers,
        unpack: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<bool> {
        self.get_or_fill(digest, BUILT_NAME, holder, |dir| {
            self.download_built(digest, dir, peers, unpack)
        })
    }

    /// Keeps a durable copy until [`Self::release`]. Returns the image and the directory of its blobs.
    ///
    /// # Errors
    /// Fails if no node has a blob, or if the image is malformed or too large.
    pub fn hold(&self, digest: &str, peers: &dyn Peers) -> io::Result<(BuiltImage, PathBuf)> {
        let dir = self.scope.digest_path("built", digest)?;
        let _lock = FileLock::directory(&dir)?;
        self.download_built(digest, &dir, peers, |_| Ok(()))?;
        let (blobs, marker) = (dir.join(BLOBS), dir.join("held"));
        let image = describe(&blobs, digest)?;
        if !marker.exists() {
            prism_fs::sync(&blobs)?;
            File::create(&marker)?;
            prism_fs::sync_batch(&[dir.join("blobs"), dir, self.scope.0.join("built")])?;
        }
        File::open(marker)?.set_modified(SystemTime::now())?;
        Ok((image, blobs))
    }

    /// The built images by digest: `true` for a durable copy, `false` for a cached or partial one.
    pub fn inventory(&self) -> BTreeMap<String, bool> {
        let cached = self
            .list_all()
            .into_iter()
            .filter(|(name, _)| name == BUILT_NAME);
        let mut all = BTreeMap::from_iter(cached.map(|(_, digest)| (digest, false)));
        for (digest, dir) in entries(&self.scope.0.join("built")) {
            all.insert(
                digest,
                dir.join("held").exists() && self.relink(&dir).is_ok(),
            );
        }
        all
    }

    /// Deletes a built image, unless it is in use or was stored within `grace`.
    ///
    /// # Errors
    /// Fails if its files cannot be removed.
    pub fn release(
        &self,
        digest: &str,
        grace: Duration,
        remove_unpacked: &dyn Fn(&str) -> io::Result<()>,
    ) -> io::Result<()> {
        let dir = self.scope.digest_path("built", digest)?;
        let (lock, marker) = (FileLock::try_directory(&dir), dir.join("held"));
        let is_cached =
            fs::read_to_string(self.layout(digest)?.join("name")).is_ok_and(|it| it == BUILT_NAME);
        let is_recent = UseTime::Modified
            .idle_for(&marker)
            .is_some_and(|age| age < grace);
        if is_recent || is_cached && self.is_in_use(digest) {
            return Ok(());
        }
        if lock.is_some() {
            if_found(fs::remove_file(marker))?;
            self.scope.objects().release(&dir.join(BLOBS));
            fs::remove_dir_all(dir)?;
        }
        if is_cached {
            self.remove(digest, remove_unpacked)?;
        }
        Ok(())
    }
}

fn describe(dir: &Path, digest: &str) -> io::Result<BuiltImage> {
    let read =
        |sha256: &str| File::open(dir.join(sha256)).and_then(|file| read_verified(file, sha256));
    let bytes = read(digest)?;
    let manifest = Document::parse(&bytes)?;
    let entry = manifest
        .config
        .as_ref()
        .ok_or_else(|| invalid("the manifest has no configuration"))?;
    let start = StartConfig::parse(&read(entry.sha256())?)
        .map_err(|why| invalid(format!("invalid image configuration: {why}")))?;
    let config = start.settings();
    if serde_json::to_vec(&config)?.len() > SETTINGS_MAX {
        return Err(invalid(
            "the image's commands and settings exceed 64 KiB; move long commands to a script",
        ));
    }
    let mut blobs = vec![(digest.to_owned(), bytes.len() as u64)];
    blobs.extend(
        manifest
            .config
            .iter()
            .chain(&manifest.layers)
            .map(|it| (it.sha256().to_owned(), it.size)),
    );
    Ok(BuiltImage {
        digest: digest.to_owned(),
        arch: std::env::consts::ARCH.to_owned(),
        has_host_base: start.has_host_base(),
        blobs,
        config,
    })
}
