//! Limits a borrowed node to the uploaded files and image layers that the manifests of its work list.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use prism_protocol::{ContentQuery, DataAnswer, DataRequest, ObjectSet};
use prism_spec::{ContentRange, Manifest, limits};
use prism_state::State;
use prism_types::NodeId;
use serde::Deserialize;
use tokio::sync::{Mutex, OnceCell};
use tokio::time::Instant;

use crate::Control;

const UNUSED_TTL: Duration = Duration::from_secs(300);
/// Limits the work for an image index with very many entries.
const INDEX_ENTRIES_MAX: usize = 256;

/// The digests that a tree's manifest, an image's manifest or an image index lists.
#[derive(Debug)]
struct ListedDigests {
    files: BTreeSet<String>,
    manifests: BTreeSet<String>,
}

impl ListedDigests {
    fn of_tree(bytes: &[u8]) -> Result<Self, String> {
        let manifest = Manifest::parse(bytes)?;
        let files = manifest
            .files()
            .map(|(digest, _)| digest.to_owned())
            .collect();
        Ok(Self {
            files,
            manifests: BTreeSet::new(),
        })
    }

    fn of_image(bytes: &[u8]) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct BlobDescriptor {
            digest: String,
        }
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct ImageDocument {
            manifests: Vec<BlobDescriptor>,
            config: Option<BlobDescriptor>,
            layers: Vec<BlobDescriptor>,
        }
        let image: ImageDocument = serde_json::from_slice(bytes)
            .map_err(|_| "the image's manifest is invalid".to_owned())?;
        let hex = |it: &BlobDescriptor| it.digest.trim_start_matches("sha256:").to_owned();
        Ok(Self {
            files: image.config.iter().chain(&image.layers).map(hex).collect(),
            manifests: image.manifests.iter().map(hex).collect(),
        })
    }
}

type CachedManifest = Arc<OnceCell<ListedDigests>>;

/// Recently requested manifests by scope and digest, shared by all nodes.
#[derive(Debug, Default)]
pub(crate) struct ManifestCache(Mutex<BTreeMap<String, (Instant, CachedManifest)>>);

impl ManifestCache {
    async fn entry(&self, scope: &str, digest: &str) -> CachedManifest {
        let key = format!("{scope}/{digest}");
        let mut all = self.0.lock().await;
        let entry = all.remove(&key).map(|(_, entry)| entry).unwrap_or_default();
        all.retain(|_, (used, _)| used.elapsed() < UNUSED_TTL);
        all.insert(key, (Instant::now(), entry.clone()));
        entry
    }
}

/// Returns the scope, image and digests that a request for content names.
fn requested_content(request: &DataRequest) -> Option<(&str, Option<&str>, Vec<&str>)> {
    let (scope, image, ranges) = match request {
        DataRequest::Content(scope, image, ContentQuery::Size(digest)) => {
            return Some((scope.as_str(), image.as_deref(), vec![digest.as_str()]));
        }
        DataRequest::Content(scope, image, ContentQuery::Read(ranges)) => (scope, image, ranges),
        DataRequest::Fetch(objects, _) => match &**objects {
            ObjectSet::Content(scope, image, ranges) => (scope, image, ranges),
            _ => return None,
        },
        _ => return None,
    };
    Some((
        scope.as_str(),
        image.as_deref(),
        ranges.iter().map(|it| it.sha256.as_str()).collect(),
    ))
}

impl Control {
    /// Checks that a node may make a request, including each digest that a borrowed node names.
    pub(crate) async fn authorize_request(
        &self,
        node: NodeId,
        request: &DataRequest,
    ) -> Result<(), String> {
        // The admission checks each meter's placement, without waiting for a round in progress.
        if matches!(request, DataRequest::ModelCall(_)) {
            return Ok(());
        }
        let mut refusal = "this node is not allowed to make the request".to_owned();
        let check = |s: &State| {
            (
                self.may_request(s, node, request),
                s.pool_of(node).is_some(),
            )
        };
        let content = match self.read(check).await {
            (false, _) => return Err(refusal),
            (true, false) => None,
            (true, true) => requested_content(request),
        };
        let Some((scope, image, mut unlisted)) = content else {
            return Ok(());
        };
        let roots = match image {
            Some(digest) => BTreeSet::from([digest.to_owned()]),
            None => self.read(|s| self.trees_on(s, node, scope)).await,
        };
        unlisted.retain(|digest| !roots.contains(*digest));
        let (mut queue, mut budget) = (VecDeque::from_iter(roots), INDEX_ENTRIES_MAX);
        while let Some(digest) = queue.pop_front().filter(|_| !unlisted.is_empty()) {
            let entry = self.shared.manifests.entry(scope, &digest).await;
            let read = || self.listed_digests(node, scope, image, &digest);
            let listed = match entry.get_or_try_init(read).await {
                Ok(listed) => listed,
                Err(why) => {
                    refusal = why;
                    continue;
                }
            };
            unlisted.retain(|it| !listed.files.contains(*it) && !listed.manifests.contains(*it));
            let children = Vec::from_iter(listed.manifests.iter().take(budget).cloned());
            budget -= children.len();
            for child in children {
                // Try cached manifests first, because no node has those of most platforms.
                if self
                    .shared
                    .manifests
                    .entry(scope, &child)
                    .await
                    .initialized()
                {
                    queue.push_front(child);
                } else {
                    queue.push_back(child);
                }
            }
        }
        unlisted.is_empty().then_some(()).ok_or(refusal)
    }

    fn trees_on(&self, state: &State, node: NodeId, namespace: &str) -> BTreeSet<String> {
        let of_instances = crate::borrowed::instances_on(state, node)
            .filter(|spec| spec.namespace.as_str() == namespace)
            .flat_map(|spec| spec.tree_digests())
            .map(str::to_owned);
        self.jobs_sent_to(state, node)
            .into_iter()
            .filter_map(|id| state.job(id))
            .filter(|job| job.spec().namespace.as_str() == namespace)
            .flat_map(|job| &job.spec().project.trees)
            .map(|tree| tree.sha256.clone())
            .chain(of_instances)
            .collect()
    }

    async fn listed_digests(
        &self,
        node: NodeId,
        scope: &str,
        image: Option<&str>,
        digest: &str,
    ) -> Result<ListedDigests, String> {
        let image = image.map(str::to_owned);
        let query = ContentQuery::Size(digest.to_owned());
        let size = match self
            .query_holders(node, &[], scope, image.clone(), query)
            .await?
        {
            (_, DataAnswer::Size(size)) if size <= limits::MANIFEST_MAX => size,
            _ => return Err(format!("{digest} is not a manifest")),
        };
        let batches = Vec::from_iter(ContentRange::batches([ContentRange::rest(digest, size, 0)]));
        let mut bytes = Vec::<u8>::new();
        for batch in batches {
            let (_, answer) = self
                .query_holders(node, &[], scope, image.clone(), ContentQuery::Read(batch))
                .await?;
            bytes.extend_from_slice(&answer.into_bytes());
        }
        let parse = move || match image {
            Some(_) => ListedDigests::of_image(&bytes),
            None => ListedDigests::of_tree(&bytes),
        };
        prism_spawn::blocking(parse)
            .await
            .map_err(|error| error.to_string())?
    }
}
