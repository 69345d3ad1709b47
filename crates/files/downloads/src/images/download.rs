//! Downloads an image into an OCI layout, trying other nodes before the registry for each blob.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::path::Path;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use prism_fs::private_dir;
use prism_image::PendingDownload;
use prism_objects::pin;
use prism_spec::ContentRange;
use prism_types::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};

use super::DOCUMENT_MAX;
use crate::error::invalid;
use crate::registry::{Repository, first_success};
use crate::{Peers, Scope};
use prism_http::Retry;

const CONCURRENT_DOWNLOADS: usize = 3;
pub(super) const INDEX_DEPTH_MAX: usize = 3;

/// Progress of a pull, in bytes. When `done` equals `total`, the last layers are being unpacked.
#[derive(Debug, Default)]
pub struct Progress {
    /// Bytes available locally.
    pub done: AtomicU64,
    /// Total size of the image's blobs; 0 until known.
    pub total: AtomicU64,
}

/// An index or a manifest.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Document {
    manifests: Vec<Descriptor>,
    pub(super) config: Option<Descriptor>,
    pub(super) layers: Vec<Descriptor>,
}

#[derive(Deserialize)]
pub(super) struct Descriptor {
    digest: String,
    pub(super) size: u64,
    #[serde(default)]
    platform: Value,
}

impl Descriptor {
    pub(super) fn sha256(&self) -> &str {
        self.digest.trim_start_matches("sha256:")
    }

    fn platform(&self) -> Option<String> {
        platform(&self.platform)
    }
}

fn platform(value: &Value) -> Option<String> {
    Some(format!(
        "{}/{}",
        value["os"].as_str()?,
        value["architecture"].as_str()?
    ))
}

fn host_platform() -> String {
    format!(
        "linux/{}",
        std::env::consts::ARCH
            .replace("x86_64", "amd64")
            .replace("aarch64", "arm64")
    )
}

fn platform_mismatch(image_platform: &str) -> io::Error {
    let node_platform = host_platform();
    invalid(format!(
        "the image is built for {image_platform}, but the node is {node_platform} (docker build --platform {node_platform})"
    ))
}

impl Document {
    /// Rejects an image for another platform before its layers are downloaded. A manifest's
    /// platform is in its config blob.
    pub(super) fn check_platform(&self, repository: &Repository) -> io::Result<()> {
        let settings = self
            .config
            .as_ref()
            .filter(|config| prism_spec::is_digest(config.sha256()))
            .and_then(|config| repository.blob(config.sha256(), 0).ok());
        let settings = settings.and_then(|body| {
            serde_json::from_reader(io::BufReader::new(body.take(DOCUMENT_MAX))).ok()
        });
        match settings.as_ref().and_then(platform) {
            Some(image_platform) if image_platform != host_platform() => {
                Err(platform_mismatch(&image_platform))
            }
            _ => self.entry_for_host().map(drop),
        }
    }

    pub(super) fn parse(bytes: &[u8]) -> io::Result<Self> {
        let read = serde_json::from_slice(bytes)
            .ok()
            .filter(|read: &Self| read.config.is_some() || !read.manifests.is_empty());
        read.ok_or_else(|| {
            invalid("the registry's response is not an OCI or Docker schema 2 manifest")
        })
    }

    /// Selects the index entry for this node's platform, preferring the lowest variant.
    pub(super) fn entry_for_host(&self) -> io::Result<Option<&Descriptor>> {
        let node_platform = host_platform();
        let matching = self.manifests.iter().filter(|entry| {
            entry
                .platform()
                .is_none_or(|platform| platform == node_platform)
        });
        match matching
            .min_by_key(|entry| (entry.platform.is_null(), entry.platform["variant"].as_str()))
        {
            None if self.config.is_none() => {
                let others: Vec<String> = self
                    .manifests
                    .iter()
                    .filter_map(Descriptor::platform)
                    .filter(|p| !p.contains("unknown"))
                    .take(8)
                    .collect();
                Err(platform_mismatch(&others.join(", ")))
            }
            found => Ok(found),
        }
    }
}

pub(super) struct Download<'a> {
    pub scope: &'a Scope,
    /// `None` for a built image, which only nodes have.
    pub repositories: Option<Vec<Repository>>,
    pub peers: &'a dyn Peers,
    pub progress: &'a Progress,
    pub max_size: Bytes,
}

impl Download<'_> {
    /// Calls `unpack` once the layout lacks only its layers, which arrive while it runs.
    pub(super) fn layout(
        &self,
        root_digest: &str,
        dir: &Path,
        unpack: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let (blobs, mut digest) = (dir.join("blobs/sha256"), root_digest.to_owned());
        private_dir(&blobs)?;
        for _ in 0..INDEX_DEPTH_MAX {
            let bytes = self.document(&digest)?;
            pin(&self.scope.object(&digest)?, &blobs.join(&digest))?;
            let document = Document::parse(&bytes)?;
            if let Some(entry) = document.entry_for_host()? {
                digest = entry.sha256().to_owned();
                continue;
            }
            let layers = self.admit(&document, &blobs)?;
            if let Some(config) = &document.config {
                self.blob(
                    config.sha256(),
                    config.size,
                    &blobs,
                    &AtomicBool::new(false),
                )?;
            }
            let entry = json!({"mediaType": "application/vnd.oci.image.manifest.v1+json", "digest": format!("sha256:{digest}"), "size": bytes.len()});
            fs::write(dir.join("oci-layout"), r#"{"imageLayoutVersion":"1.0.0"}"#)?;
            fs::write(
                dir.join("index.json"),
                json!({"schemaVersion": 2, "manifests": [entry]}).to_string(),
            )?;
            return self.layers_beside(&layers, dir, unpack);
        }
        Err(invalid("the image indexes are nested too deeply"))
    }

    fn document(&self, digest: &str) -> io::Result<Vec<u8>> {
        self.scope.object(digest)?;
        self.scope
            .document(digest, DOCUMENT_MAX, self.peers)
            .or_else(|error| {
                let repositories = self.repositories.as_deref().ok_or(error)?;
                let (_, bytes) = first_success(repositories, Retry::Transient, |repository| {
                    repository.manifest(&format!("sha256:{digest}"))
                })?;
                self.scope
                    .write(&[ContentRange::rest(digest, bytes.len() as u64, 0)], &bytes)?;
                Ok(bytes)
            })
    }

    /// Checks that the image fits. Returns its distinct layers, largest first, so that little is
    /// left to unpack after the download.
    fn admit<'m>(&self, manifest: &'m Document, dir: &Path) -> io::Result<Vec<(&'m str, u64)>> {
        let all = manifest
            .config
            .iter()
            .chain(&manifest.layers)
            .map(|blob| (blob.sha256(), blob.size));
        let mut all = Vec::from_iter(BTreeMap::from_iter(all));
        let (mut total, mut missing) = (0_u64, 0_u64);
        for (sha256, size) in &all {
            total = total.saturating_add(*size);
            missing = missing.saturating_add(
                self.scope
                    .missing_from(sha256)?
                    .map_or(0, |from| size.saturating_sub(from)),
            );
        }
        if total > self.max_size.0 {
            return Err(invalid(format!(
                "the image is {} MiB compressed, and the limit is {}; raise --max-image-size (PRISM_MAX_IMAGE_SIZE)",
                total.div_ceil(1 << 20),
                self.max_size
            )));
        }
        // Manifests do not give the unpacked size, so the compressed size serves as a lower bound.
        let free = prism_image::usable_space(dir)?;
        if missing > free / 2 {
            return Err(invalid(format!(
                "the image needs {} MiB compressed plus space to unpack, but the node's disk has {} MiB free",
                missing >> 20,
                free >> 20
            )));
        }
        self.progress.done.store(total - missing, Relaxed);
        self.progress.total.store(total, Relaxed);
        let config = manifest.config.as_ref().map(Descriptor::sha256);
        all.retain(|(sha256, _)| Some(*sha256) != config);
        all.sort_by_key(|(_, size)| Reverse(*size));
        Ok(all)
    }

    /// Downloads the layers while `unpack` runs. If either fails, the other stops.
    fn layers_beside(
        &self,
        layers: &[(&str, u64)],
        dir: &Path,
        unpack: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let (pending, is_refused) = (PendingDownload::begin(dir)?, AtomicBool::new(false));
        let (blobs, next) = (dir.join("blobs/sha256"), AtomicUsize::new(0));
        let work = || {
            while let Some((sha256, size)) = layers.get(next.fetch_add(1, Relaxed)) {
                self.blob(sha256, *size, &blobs, &is_refused)
                    .inspect_err(|_| next.store(layers.len(), Relaxed))?;
            }
            Ok(())
        };
        let has_failed = AtomicBool::new(false);
        let (downloaded, unpacked) = std::thread::scope(|threads| {
            let all = [(); CONCURRENT_DOWNLOADS].map(|()| threads.spawn(work));
            let download = threads.spawn(|| {
                let results = all.map(join);
                let result = results.into_iter().collect::<io::Result<()>>();
                has_failed.store(result.is_err() && !is_refused.load(SeqCst), SeqCst);
                result.and_then(|()| pending.finish())
            });
            let unpacked = unpack(dir).inspect_err(|_| is_refused.store(true, SeqCst));
            (join(download), unpacked)
        });
        // Report the first failure, because it caused the other.
        match has_failed.into_inner() {
            true => downloaded,
            false => unpacked.and(downloaded),
        }
    }

    /// Fetches a blob and links it into `dir`, unless `is_refused` is set first.
    fn blob(&self, sha256: &str, size: u64, dir: &Path, is_refused: &AtomicBool) -> io::Result<()> {
        let check_wanted = || match is_refused.load(Relaxed) {
            true => Err(invalid("the image was refused")),
            false => Ok(()),
        };
        check_wanted()?;
        let count = |bytes: usize| {
            self.progress.done.fetch_add(bytes as u64, Relaxed);
        };
        let from_registry = |repository: &Repository| {
            let mut open = None;
            self.scope.fetch(self.scope.missing(&[(sha256, size)])?, |batch| {
                check_wanted()?;
                let mut data = Vec::new();
                for piece in batch.iter().filter(|piece| piece.length > 0) {
                    let mut body = open.take().map_or_else(|| repository.blob(sha256, piece.offset), Ok)?;
                    let read = body.by_ref().take(piece.length).read_to_end(&mut data)? as u64;
                    if read < piece.length || piece.offset + read == size && body.read(&mut [0])? > 0 {
                        return Err(invalid(format!("the size of blob sha256:{sha256} does not match the {size} bytes in its manifest")));
                    }
                    open = Some(body);
                }
                count(data.len());
                Ok(data)
            })
        };
        let from_peers = self.peers.fetch(self.scope, &[(sha256, size)], &count);
        from_peers.or_else(|error| {
            let repositories = self.repositories.as_deref().ok_or(error)?;
            first_success(repositories, Retry::Transient, from_registry)
        })?;
        pin(&self.scope.object(sha256)?, &dir.join(sha256))
    }
}

fn join<T>(thread: std::thread::ScopedJoinHandle<'_, T>) -> T {
    thread
        .join()
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
