//! Cache of pulled images. `pulled/DIGEST` is an OCI layout; its `name` file appears after
//! unpacking and is hard-linked by each user of the image. `tags` caches tag lookups.

mod archive;
mod built;
mod download;
mod inspect;
#[cfg(test)]
mod tests;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

pub use archive::{ArchivePart, archive_parts};
pub use download::Progress;
use download::{Document, Download};
use prism_fs::{FileLock, entries, private_dir, replace};
use prism_http::Retry;
use prism_objects::{UseTime, pin, sha256_of};
use prism_types::Bytes;

use crate::registry::first_success;
use crate::{Peers, Reference, Registries, Scope, Store};

/// The content scope for all image blobs. No namespace can have this name.
pub const IMAGES_SCOPE: &str = "_images";

/// Maximum manifest size in bytes, from the OCI distribution specification.
pub(crate) const DOCUMENT_MAX: u64 = 4 << 20;

/// The default of `--max-image-size`.
pub const DEFAULT_MAX_IMAGE_SIZE: Bytes = Bytes(prism_image::Limits::IMAGE.bytes_max);

/// The images that a node has pulled.
#[derive(Debug)]
pub struct ImageCache {
    scope: Scope,
    registries: Registries,
    max_size: Bytes,
}

impl ImageCache {
    /// Opens the cache in `store`. Images above `max_size` are not downloaded.
    pub fn new(store: &Store, registries: Registries, max_size: Bytes) -> Self {
        Self {
            scope: Scope(store.0.join(IMAGES_SCOPE)),
            registries,
            max_size,
        }
    }

    fn tag(&self, image: &Reference) -> io::Result<PathBuf> {
        self.scope
            .digest_path("tags", &sha256_of(image.name().as_bytes())?.0)
    }

    /// Resolves an image name to its digest. Uses the cache unless `refresh` is set.
    ///
    /// # Errors
    /// Fails if the registry request fails or the image is for another platform.
    pub fn resolve(&self, image: &Reference, refresh: bool) -> io::Result<String> {
        let tag = self.tag(image)?;
        let cached = image
            .digest
            .clone()
            .or_else(|| fs::read_to_string(&tag).ok());
        if let Some(digest) = cached.clone().filter(|digest| {
            !refresh
                && self
                    .scope
                    .missing_from(digest)
                    .is_ok_and(|from| from.is_none())
        }) {
            return Ok(digest);
        }
        let reference = image
            .digest
            .as_ref()
            .map_or(image.tag.clone(), |digest| format!("sha256:{digest}"));
        let repositories = self.registries.repositories(image);
        let (digest, bytes) = first_success(&repositories, Retry::Busy, |repository| {
            let (digest, bytes) = match cached
                .as_ref()
                .filter(|_| !refresh)
                .map(|digest| repository.manifest(&format!("sha256:{digest}")))
            {
                // The manifest is no longer cached. Keep the tag on its old digest while the registry still has it.
                Some(previous)
                    if !previous
                        .as_ref()
                        .is_err_and(|e| e.kind() == io::ErrorKind::NotFound) =>
                {
                    previous?
                }
                _ => repository.manifest(&reference)?,
            };
            Document::parse(&bytes)?.check_platform(repository)?;
            Ok((digest, bytes))
        })?;
        self.scope.write(
            &[prism_spec::ContentRange::rest(
                &digest,
                bytes.len() as u64,
                0,
            )],
            &bytes,
        )?;
        if image.digest.is_none() {
            replace(&tag, digest.as_bytes())?;
        }
        Ok(digest)
    }

    /// Downloads and unpacks an image by digest unless it is cached, and returns whether it was
    /// new. The image is pinned while the file `holder` exists. `unpack` gets a layout with a
    /// [`prism_image::PendingDownload`].
    ///
    /// # Errors
    /// Fails if the download or `unpack` fails. Only verified blobs are then retained, for a day.
    pub fn pull(
        &self,
        image: &Reference,
        holder: Option<&Path>,
        (peers, progress): (&dyn Peers, &Progress),
        unpack: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<bool> {
        let digest = image.digest.as_deref().unwrap_or_default();
        let fill = |dir: &Path| -> io::Result<()> {
            let download = Download {
                scope: &self.scope,
                repositories: Some(self.registries.repositories(image)),
                peers,
                progress,
                max_size: self.max_size,
            };
            let result = download.layout(digest, dir, unpack);
            if result.is_err() {
                // Make the next pull resolve the tag again.
                let _ = fs::remove_file(self.tag(image)?);
            }
            result
        };
        self.get_or_fill(digest, &image.name(), holder, fill)
    }

    /// The OCI layout directory of a pulled image.
    ///
    /// # Errors
    /// Fails if the digest is invalid.
    pub fn layout(&self, digest: &str) -> io::Result<PathBuf> {
        self.scope.digest_path("pulled", digest)
    }

    fn get_or_fill(
        &self,
        digest: &str,
        image_name: &str,
        holder: Option<&Path>,
        fill: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<bool> {
        let dir = self.layout(digest)?;
        let (_lock, name) = (FileLock::directory(&dir)?, dir.join("name"));
        let is_new = !name.exists();
        if is_new {
            if let Err(e) = fill(&dir) {
                fs::remove_dir_all(&dir)?;
                return Err(e);
            }
            replace(&name, image_name.as_bytes())?;
        }
        if let Some(holder) = holder {
            holder.parent().map_or(Ok(()), private_dir)?;
            pin(&name, holder)?;
        }
        Ok(is_new)
    }

    /// Lists the images from registries as (name, digest).
    pub fn list(&self) -> Vec<(String, String)> {
        let mut all = self.list_all();
        all.retain(|(name, _)| name != built::BUILT_NAME);
        all
    }

    fn list_all(&self) -> Vec<(String, String)> {
        let all = entries(&self.scope.0.join("pulled"));
        all.filter_map(|(digest, dir)| Some((fs::read_to_string(dir.join("name")).ok()?, digest)))
            .collect()
    }

    /// Drops a cached tag so that the next lookup queries the registry.
    pub fn untag(&self, image: &Reference) {
        // The tag may not be cached.
        let _ = self
            .tag(image)
            .ok()
            .filter(|_| image.digest.is_none())
            .map(fs::remove_file);
    }

    /// Whether a job or sandbox uses the image.
    pub fn is_in_use(&self, digest: &str) -> bool {
        self.scope
            .digest_path("pulled", digest)
            .is_ok_and(|dir| UseTime::Changed.idle_for(&dir.join("name")).is_none())
    }

    /// Returns the cached digests that a name refers to now or referred to earlier.
    pub fn digests(&self, image: &Reference) -> Vec<String> {
        let tagged = image
            .digest
            .clone()
            .or_else(|| fs::read_to_string(self.tag(image).ok()?).ok());
        let is_match = |(name, digest): &(String, String)| {
            Some(digest) == tagged.as_ref() || image.digest.is_none() && *name == image.name()
        };
        self.list()
            .into_iter()
            .filter(is_match)
            .map(|(_, digest)| digest)
            .collect()
    }

    /// Removes an unused image and its unpacked files.
    ///
    /// # Errors
    /// Returns `ResourceBusy` if the image is in use, or another I/O error.
    pub fn remove(
        &self,
        digest: &str,
        remove_unpacked: &dyn Fn(&str) -> io::Result<()>,
    ) -> io::Result<()> {
        let dir = self.scope.digest_path("pulled", digest)?;
        let Some(_lock) = FileLock::try_directory(&dir)
            .filter(|_| UseTime::Changed.idle_for(&dir.join("name")).is_some())
        else {
            return Err(io::Error::new(
                io::ErrorKind::ResourceBusy,
                "a job or sandbox uses it",
            ));
        };
        fs::remove_file(dir.join("name"))?;
        remove_unpacked(digest)?;
        self.scope.objects().release(&dir.join("blobs/sha256"));
        fs::remove_dir_all(dir)
    }

    /// Evicts the least recently used images, except `protected`, until the remaining blobs fit in `max_bytes`.
    pub fn trim(
        &self,
        max_bytes: u64,
        protected: &[String],
        remove_unpacked: &dyn Fn(&str) -> io::Result<()>,
    ) {
        let pulled = self.scope.0.join("pulled");
        let used_bytes = || {
            let blobs = entries(&pulled).flat_map(|(_, dir)| entries(&dir.join("blobs/sha256")));
            std::collections::BTreeMap::from_iter(blobs)
                .values()
                .flat_map(fs::metadata)
                .map(|meta| meta.len())
                .sum::<u64>()
        };
        let others = entries(&pulled).filter(|(digest, _)| !protected.contains(digest));
        let mut unused: Vec<_> = others
            .filter_map(|(digest, dir)| {
                Some((UseTime::Changed.idle_for(&dir.join("name"))?, digest))
            })
            .collect();
        unused.sort();
        while used_bytes() > max_bytes
            && let Some((_, digest)) = unused.pop()
        {
            // The image may have come into use meanwhile.
            let _ = self.remove(&digest, remove_unpacked);
        }
    }
}
