//! Cache of pulled images. `pulled/DIGEST` is an OCI layout; its `name` file appears after
//! unpacking and is hard-linked by each user of the image. `tags` caches tag lookups.

mod download;
mod inspect;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

pub use download::Progress;
use download::{Document, Download};
use prism_fs::{FileLock, entries, private_dir, replace};
use prism_http::Retry;
use prism_objects::{UseTime, pin, sha256_of};
use prism_types::Bytes;

use crate::registry::first_of;
use crate::{Peers, Reference, Registries, Scope, Store};

/// The scope of all images' blobs; no namespace is called so.
pub const IMAGES_SCOPE: &str = "_images";

/// Largest manifest, as the distribution specification has it.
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
            .at("tags", &sha256_of(image.name().as_bytes())?.0)
    }

    /// The digest that a name has: as it is known here, unless it is not or the registry is to be asked `anew`.
    ///
    /// # Errors
    /// What the registries say, or that the image is not for this platform.
    pub fn resolve(&self, image: &Reference, anew: bool) -> io::Result<String> {
        let tag = self.tag(image)?;
        let known = image
            .digest
            .clone()
            .or_else(|| fs::read_to_string(&tag).ok());
        if let Some(digest) = known.clone().filter(|digest| {
            !anew
                && self
                    .scope
                    .missing_from(digest)
                    .is_ok_and(|from| from.is_none())
        }) {
            return Ok(digest);
        }
        let which = image
            .digest
            .as_ref()
            .map_or(image.tag.clone(), |digest| format!("sha256:{digest}"));
        let repositories = self.registries.repositories(image);
        let (digest, bytes) = first_of(&repositories, Retry::Busy, |repository| {
            let (digest, bytes) = match known
                .as_ref()
                .filter(|_| !anew)
                .map(|digest| repository.manifest(&format!("sha256:{digest}")))
            {
                // The cache has lost it, and the tag still means it while the registry has it.
                Some(before)
                    if !before
                        .as_ref()
                        .is_err_and(|e| e.kind() == io::ErrorKind::NotFound) =>
                {
                    before?
                }
                _ => repository.manifest(&which)?,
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

    /// Gets an image by its digest and has its layout unpacked, unless it is here. It stays while there is a file `holder`. Answers whether it is new.
    ///
    /// # Errors
    /// What the registries or `unpack` say; only checked blobs stay then, for a day.
    pub fn pull(
        &self,
        image: &Reference,
        holder: Option<&Path>,
        (peers, progress): (&dyn Peers, &Progress),
        unpack: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<bool> {
        let digest = image.digest.as_deref().unwrap_or_default();
        let dir = self.scope.at("pulled", digest)?;
        let (_lock, name) = (FileLock::directory(&dir)?, dir.join("name"));
        let is_new = !name.exists();
        if is_new {
            let download = Download {
                scope: &self.scope,
                repositories: self.registries.repositories(image),
                peers,
                progress,
                max_size: self.max_size,
            };
            if let Err(e) = download.layout(digest, &dir).and_then(|()| unpack(&dir)) {
                let _asked_anew_next_time = fs::remove_file(self.tag(image)?);
                fs::remove_dir_all(&dir)?;
                return Err(e);
            }
            replace(&name, image.name().as_bytes())?;
        }
        if let Some(holder) = holder {
            holder.parent().map_or(Ok(()), private_dir)?;
            pin(&name, holder)?;
        }
        Ok(is_new)
    }

    /// Each as its name and digest.
    pub fn list(&self) -> Vec<(String, String)> {
        let all = entries(&self.scope.0.join("pulled"));
        all.filter_map(|(digest, dir)| Some((fs::read_to_string(dir.join("name")).ok()?, digest)))
            .collect()
    }

    /// From now on the registry is asked about a name again.
    pub fn untag(&self, image: &Reference) {
        let _none_there = self
            .tag(image)
            .ok()
            .filter(|_| image.digest.is_none())
            .map(fs::remove_file);
    }

    /// Whether something runs on one.
    pub fn is_held(&self, digest: &str) -> bool {
        self.scope
            .at("pulled", digest)
            .is_ok_and(|dir| UseTime::Changed.idle_for(&dir.join("name")).is_none())
    }

    /// The digests that a name means here, or has meant.
    pub fn digests(&self, image: &Reference) -> Vec<String> {
        let tagged = image
            .digest
            .clone()
            .or_else(|| fs::read_to_string(self.tag(image).ok()?).ok());
        let is_meant = |(name, digest): &(String, String)| {
            Some(digest) == tagged.as_ref() || image.digest.is_none() && *name == image.name()
        };
        self.list()
            .into_iter()
            .filter(is_meant)
            .map(|(_, digest)| digest)
            .collect()
    }

    /// Removes one that nobody runs on, with what `unpack` has made of it.
    ///
    /// # Errors
    /// `ResourceBusy`, or the disk's.
    pub fn remove(
        &self,
        digest: &str,
        remove_unpacked: &dyn Fn(&str) -> io::Result<()>,
    ) -> io::Result<()> {
        let dir = self.scope.at("pulled", digest)?;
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

    /// Removes those that were not used for longest, but none of `kept`, until the blobs of the rest take at most so many bytes.
    pub fn trim(
        &self,
        most: u64,
        kept: &[String],
        remove_unpacked: &dyn Fn(&str) -> io::Result<()>,
    ) {
        let pulled = self.scope.0.join("pulled");
        let taken = || {
            let blobs = entries(&pulled).flat_map(|(_, dir)| entries(&dir.join("blobs/sha256")));
            std::collections::BTreeMap::from_iter(blobs)
                .values()
                .flat_map(fs::metadata)
                .map(|meta| meta.len())
                .sum::<u64>()
        };
        let others = entries(&pulled).filter(|(digest, _)| !kept.contains(digest));
        let mut unused: Vec<_> = others
            .filter_map(|(digest, dir)| {
                Some((UseTime::Changed.idle_for(&dir.join("name"))?, digest))
            })
            .collect();
        unused.sort();
        while taken() > most
            && let Some((_, digest)) = unused.pop()
        {
            let _in_use_by_now = self.remove(&digest, remove_unpacked);
        }
    }
}
