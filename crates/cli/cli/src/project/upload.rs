//! Uploads the files of a submission that the server does not have yet.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::future::try_join_all;
use parking_lot::Mutex;
use prism_api::{ContentsOffer, MissingContent, routes};
use prism_spec::{
    BATCH_BYTES, BuildSpec, ContentRange, Manifest, ManifestEntry, StageSubmission, Submission,
    VolumeSpec,
};
use prism_types::{FailureCause, Right};
use serde_json::Value;

use super::{Progress, add_tree, base_packages, bytecode, note, scan};
use crate::exit::Failure;
use crate::output::human;
use crate::server::Server;

/// Maximum number of digests in one request.
const DIGESTS_PER_REQUEST: usize = 8_000;
/// Maximum number of concurrent uploads. The server hashes some batches while it syncs others.
const STREAMS_MAX: u64 = 4;
/// How long a server may take to check a large file.
pub const VERIFY_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(300);

/// If the cluster consists of only this host, returns whether its tasks may mount host directories.
pub async fn can_mount_local_dirs(server: &Server) -> Option<bool> {
    if server.is_embedded {
        return Some(true);
    }
    let nodes = server.call(routes::NodeList.query("limit", 2)).await.ok()?;
    let [node] = nodes.items.as_slice() else {
        return None;
    };
    let facts = node.facts.as_ref()?;
    let is_local = facts.hostname.as_bytes() == rustix::system::uname().nodename().to_bytes()
        && crate::context::is_listening_locally(&server.target().api);
    if !is_local {
        return None;
    }
    let cluster = server.call(routes::ClusterGet).await.ok()?;
    let lists_paths =
        |rights: Option<&[Right]>| rights.is_some_and(|it| it.contains(&Right::HostPaths));
    Some(
        (facts.allow_plain || lists_paths(node.allow.as_deref()))
            && (cluster.allow_plain != Some(false) || lists_paths(cluster.allow.as_deref())),
    )
}

/// Uploads everything that a submission refers to, and returns its request body.
///
/// # Errors
/// Fails if a request fails, or if a file cannot be read or changes during the upload.
pub async fn body(server: &Server, submission: &Submission) -> Result<Value, Failure> {
    if submission.local.environments.is_empty()
        && submission.local.uploads.is_empty()
        && submission.local.build.is_none()
    {
        return Ok(submission.to_wire());
    }
    let mut submission = submission.clone();
    inputs(server, &mut submission).await?;
    Ok(submission.to_wire())
}

/// Adds the local environment directories to the spec, as read-only host mounts if possible and as
/// uploads otherwise. Also builds the image and uploads all directory trees.
///
/// # Errors
/// See [`body`].
pub async fn inputs(server: &Server, submission: &mut Submission) -> Result<(), Failure> {
    SharedUploads::default().add(server, submission).await
}

/// The builds, scans and uploads that are done, so that a pipeline's stages do not repeat them.
#[derive(Default)]
pub struct SharedUploads {
    /// Each build with its pinned image.
    images: Vec<(BuildSpec, String)>,
    /// Manifests by directory, use of `python -O` and emptied directories.
    environments: BTreeMap<(String, bool, Vec<PathBuf>), Manifest>,
    /// The environments that have been checked for use as mounts.
    mounted: BTreeSet<String>,
    sent: Vec<Arc<Manifest>>,
}

impl SharedUploads {
    /// Like [`inputs`], for one of several submissions in the same namespace.
    ///
    /// # Errors
    /// See [`body`].
    pub async fn add(
        &mut self,
        server: &Server,
        submission: &mut Submission,
    ) -> Result<(), Failure> {
        if let Some(build) = submission.local.build.take() {
            let image = match self.images.iter().find(|(known, _)| *known == *build) {
                Some((_, image)) => image.clone(),
                None => {
                    let namespace = submission.spec.namespace.clone();
                    let image = crate::image_build::spec::run(&build, namespace, server).await?;
                    self.images.push((*build, image.clone()));
                    image
                }
            };
            submission.spec.image = prism_spec::ImageRef::Named(image);
        }
        match mounts_environments(server, submission).await {
            true => self.mount_environments(submission),
            false => {
                let manifests = self.scan_environments(submission)?;
                let dirs = std::mem::take(&mut submission.local.environments);
                for (dir, manifest) in dirs.iter().zip(manifests) {
                    add_tree(submission, Path::new(dir), manifest, dir);
                }
            }
        }
        let namespace = submission.spec.namespace.as_str();
        for (root, manifest) in &submission.local.uploads {
            if !self.sent.contains(manifest) {
                send(server, namespace, root, manifest, &submission.blobs).await?;
                self.sent.push(Arc::clone(manifest));
            }
        }
        Ok(())
    }

    /// Like [`Self::add`], for a stage of a pipeline. The cache cannot see into a mounted environment and
    /// would treat it as any volume, so the stage gets the digest of its contents and stays cacheable.
    ///
    /// # Errors
    /// See [`body`].
    pub async fn add_stage(
        &mut self,
        server: &Server,
        stage: &mut StageSubmission,
    ) -> Result<(), Failure> {
        let submission = &mut stage.submission;
        let is_self_contained = submission.spec.external_access().is_none();
        if stage.cache.unwrap_or(is_self_contained)
            && !submission.local.environments.is_empty()
            && mounts_environments(server, submission).await
        {
            let manifests = self.scan_environments(submission);
            let advice = "set `cache: false` to use it without reading it";
            let manifests = manifests.map_err(|e| e.next(advice))?;
            let versions = String::from_iter(manifests.iter().map(Manifest::version));
            let digest = prism_types::Digest::of(versions.as_bytes()).to_string();
            let variable = prism_spec::PACKAGES_VARIABLE.to_owned();
            submission.spec.env.insert(variable, digest);
            stage.cache = Some(true);
        }
        self.add(server, submission).await
    }

    fn mount_environments(&mut self, submission: &mut Submission) {
        for dir in std::mem::take(&mut submission.local.environments) {
            if submission.spec.isolation.is_isolated() && self.mounted.insert(dir.clone()) {
                bytecode::warn_if_missing(Path::new(&dir));
            }
            submission.spec.volumes.push(VolumeSpec {
                path: dir.clone(),
                at: dir,
                read_only: true,
            });
        }
    }

    /// Returns the manifest of each directory in `local.environments`.
    fn scan_environments(&mut self, submission: &Submission) -> Result<Vec<Manifest>, Failure> {
        let is_optimised = bytecode::is_optimised(&submission.spec);
        let hidden = base_packages::hidden(submission);
        let scan = |dir: &String| {
            let key = (dir.clone(), is_optimised, hidden.clone());
            Ok(match self.environments.entry(key) {
                Entry::Occupied(scanned) => scanned.get().clone(),
                Entry::Vacant(unscanned) => {
                    let manifest = scan::environment(Path::new(dir), is_optimised, &hidden);
                    let failure =
                        |e| Failure::file(format!("cannot read the environment {dir}: {e}"));
                    unscanned.insert(manifest.map_err(failure)?).clone()
                }
            })
        };
        submission.local.environments.iter().map(scan).collect()
    }
}

/// Whether tasks get the local environments as host mounts instead of uploads.
async fn mounts_environments(server: &Server, submission: &Submission) -> bool {
    !submission.spec.isolation.is_isolated()
        || !submission.local.environments.is_empty()
            && !crate::offload_args::may_leave(&submission.spec)
            && can_mount_local_dirs(server).await == Some(true)
}

async fn missing(
    server: &Server,
    namespace: &str,
    digests: &[String],
) -> Result<Vec<MissingContent>, Failure> {
    let mut all = Vec::new();
    for batch in digests.chunks(DIGESTS_PER_REQUEST) {
        let request = routes::ContentMissing
            .maybe("namespace", crate::spec_file::namespace_param(namespace))
            .json(&ContentsOffer {
                sha256: batch.to_vec(),
            });
        all.extend(server.call(request).await?.items);
    }
    Ok(all)
}

/// Uploads a tree. Contents come from `blobs`, by digest, or else from the directory `root`.
///
/// # Errors
/// See [`body`].
pub async fn send(
    server: &Server,
    namespace: &str,
    root: &str,
    manifest: &Manifest,
    blobs: &BTreeMap<String, Arc<[u8]>>,
) -> Result<(), Failure> {
    let listing = manifest.to_bytes();
    // Must match the digest in `Manifest::tree_at`.
    let manifest_digest = prism_types::Digest::of(&listing).to_string();
    let files: BTreeMap<_, _> = manifest.files().collect();
    let all = Vec::from_iter(
        files
            .keys()
            .map(|sha256| (*sha256).to_owned())
            .chain([manifest_digest]),
    );
    let size = |sha256: &str| {
        files
            .get(sha256)
            .map_or(listing.len() as u64, |file| file.size)
    };
    let missing = missing(server, namespace, &all).await?;
    let missing = Vec::from_iter(
        missing
            .iter()
            .map(|it| ContentRange::rest(&it.sha256, size(&it.sha256), it.offset)),
    );
    let total: u64 = missing.iter().map(|range| range.length).sum();
    let upload = TreeUpload {
        server,
        namespace,
        root,
        manifest,
        listing: &listing,
        files: &files,
        blobs,
        total,
        progress: Mutex::new((0, Progress::new())),
    };
    // Each file belongs to one stream, because its chunks must arrive in order.
    let stream_count = (total / BATCH_BYTES).clamp(1, STREAMS_MAX) as usize;
    let mut streams = Vec::new();
    for ranges in missing.chunks(missing.len().div_ceil(stream_count).max(1)) {
        streams.push(upload.send_ranges(ranges.to_vec()));
    }
    try_join_all(streams).await?;
    if total >= 1 << 20 && !server.is_embedded {
        note(&format!("uploaded {} from {root}", human::size(total)));
    }
    Ok(())
}

/// The state that the concurrent streams of one tree share.
struct TreeUpload<'a> {
    server: &'a Server,
    namespace: &'a str,
    root: &'a str,
    manifest: &'a Manifest,
    /// The serialised manifest.
    listing: &'a [u8],
    /// The manifest's files, by digest.
    files: &'a BTreeMap<&'a str, &'a ManifestEntry>,
    blobs: &'a BTreeMap<String, Arc<[u8]>>,
    total: u64,
    /// The number of bytes sent, and their reporter.
    progress: Mutex<(u64, Progress)>,
}

impl TreeUpload<'_> {
    async fn send_ranges(&self, ranges: Vec<ContentRange>) -> Result<(), Failure> {
        for batch in ContentRange::batches(ranges) {
            let body = self.request_body(&batch)?;
            let request = routes::ContentWrite
                .maybe(
                    "namespace",
                    crate::spec_file::namespace_param(self.namespace),
                )
                .bytes(body)
                .extra_timeout(VERIFY_TIMEOUT);
            let sent = self.server.request(request).await;
            sent.map_err(|e| upload_failure(e, self.root, self.manifest, &batch))?;
            self.report(&batch);
        }
        Ok(())
    }

    fn request_body(&self, batch: &[ContentRange]) -> Result<Vec<u8>, Failure> {
        let mut body = format!("{}\n", serde_json::json!(batch)).into_bytes();
        body.reserve_exact(batch.iter().map(|range| range.length as usize).sum());
        for range in batch {
            let (offset, length) = (range.offset, range.length as usize);
            let start = body.len();
            body.resize(start + length, 0);
            let blob = self.blobs.get(range.sha256.as_str());
            match self
                .files
                .get(range.sha256.as_str())
                .filter(|_| blob.is_none())
            {
                Some(file) => File::open(Path::new(self.root).join(&file.path))
                    .and_then(|handle| handle.read_exact_at(&mut body[start..], offset))
                    .map_err(|e| Failure::file(format!("cannot upload {}: {e}", file.path)))?,
                None => {
                    let bytes = blob.map_or(self.listing, |blob| &blob[..]);
                    body[start..].copy_from_slice(&bytes[offset as usize..][..length]);
                }
            }
        }
        Ok(body)
    }

    fn report(&self, sent: &[ContentRange]) {
        let mut guard = self.progress.lock();
        let (done, progress) = &mut *guard;
        *done += sent.iter().map(|range| range.length).sum::<u64>();
        progress.report(&format!("uploading {}", self.root), *done, self.total);
    }
}

/// Names the file that caused a digest mismatch in `batch`, or says how to resume the upload.
fn upload_failure(
    failure: Failure,
    root: &str,
    manifest: &Manifest,
    batch: &[ContentRange],
) -> Failure {
    if failure.has_cause(FailureCause::DigestMismatch) {
        let files: BTreeMap<_, _> = manifest.files().collect();
        let changed = batch.iter().find_map(|range| {
            let file = files.get(range.sha256.as_str())?;
            let is_intact = File::open(Path::new(root).join(&file.path))
                .and_then(|handle| prism_objects::sha256_of(handle.take(file.size)))
                .is_ok_and(|(sha256, _)| sha256 == range.sha256);
            (!is_intact).then_some(file)
        });
        if let Some(file) = changed {
            return Failure::file(format!("{} changed during the upload", file.path))
                .with_cause(Some(FailureCause::DigestMismatch))
                .next("submit again, or add the file to .prismignore");
        }
    }
    failure.append("repeat the command to resume the upload")
}
