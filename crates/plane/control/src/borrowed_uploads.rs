//! Limits a borrowed node to the uploaded files that the manifests of its jobs list.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use prism_protocol::{ContentQuery, DataAnswer, DataRequest, ObjectSet};
use prism_spec::{ContentRange, Manifest, limits};
use prism_state::State;
use prism_types::NodeId;
use tokio::sync::{Mutex, OnceCell};
use tokio::time::Instant;

use crate::Control;

const UNUSED_TTL: Duration = Duration::from_secs(300);

type TreeFiles = Arc<OnceCell<BTreeSet<String>>>;

/// The file digests of recently requested trees, shared by all nodes.
#[derive(Debug, Default)]
pub(crate) struct ManifestCache(Mutex<BTreeMap<String, (Instant, TreeFiles)>>);

impl ManifestCache {
    async fn entry(&self, tree: String) -> TreeFiles {
        let mut trees = self.0.lock().await;
        let files = trees
            .remove(&tree)
            .map(|(_, files)| files)
            .unwrap_or_default();
        trees.retain(|_, (used, _)| used.elapsed() < UNUSED_TTL);
        trees.insert(tree, (Instant::now(), files.clone()));
        files
    }
}

/// Returns the namespace and digests that a request for uploaded files names.
fn requested_uploads(request: &DataRequest) -> Option<(&str, Vec<&str>)> {
    let (scope, ranges) = match request {
        DataRequest::Content(scope, None, ContentQuery::Size(digest)) => {
            return Some((scope.as_str(), vec![digest.as_str()]));
        }
        DataRequest::Content(scope, None, ContentQuery::Read(ranges)) => (scope, ranges),
        DataRequest::Fetch(objects, _) => match &**objects {
            ObjectSet::Content(scope, None, ranges) => (scope, ranges),
            _ => return None,
        },
        _ => return None,
    };
    Some((
        scope.as_str(),
        ranges.iter().map(|it| it.sha256.as_str()).collect(),
    ))
}

impl Control {
    /// Checks that a node may make a request, including each uploaded file that a borrowed node names.
    pub(crate) async fn authorize_request(
        &self,
        node: NodeId,
        request: &DataRequest,
    ) -> Result<(), String> {
        let mut refusal = "this node is not allowed to make the request".to_owned();
        let check = |s: &State| {
            (
                self.may_request(s, node, request),
                s.pool_of(node).is_some(),
            )
        };
        let uploads = match self.read(check).await {
            (false, _) => return Err(refusal),
            (true, false) => None,
            (true, true) => requested_uploads(request),
        };
        let Some((scope, mut unlisted)) = uploads else {
            return Ok(());
        };
        let trees = self.read(|s| self.trees_on(s, node, scope)).await;
        unlisted.retain(|digest| !trees.contains(*digest));
        for tree in trees {
            if unlisted.is_empty() {
                break;
            }
            let entry = self.shared.manifests.entry(tree.clone()).await;
            match entry
                .get_or_try_init(|| self.tree_files(node, scope, &tree))
                .await
            {
                Ok(files) => unlisted.retain(|digest| !files.contains(*digest)),
                Err(why) => refusal = why,
            }
        }
        unlisted.is_empty().then_some(()).ok_or(refusal)
    }

    fn trees_on(&self, state: &State, node: NodeId, namespace: &str) -> BTreeSet<String> {
        self.jobs_sent_to(state, node)
            .into_iter()
            .filter_map(|id| state.job(id))
            .filter(|job| job.spec().namespace.as_str() == namespace)
            .flat_map(|job| &job.spec().project.trees)
            .map(|tree| tree.sha256.clone())
            .collect()
    }

    async fn tree_files(
        &self,
        node: NodeId,
        scope: &str,
        tree: &str,
    ) -> Result<BTreeSet<String>, String> {
        let query = ContentQuery::Size(tree.to_owned());
        let size = match self.query_holders(node, &[], scope, None, query).await? {
            (_, DataAnswer::Size(size)) if size <= limits::MANIFEST_MAX => size,
            _ => return Err(format!("upload {tree} is not a file manifest")),
        };
        let batches = Vec::from_iter(ContentRange::batches([ContentRange::rest(tree, size, 0)]));
        let mut bytes = Vec::new();
        for batch in batches {
            let (_, answer) = self
                .query_holders(node, &[], scope, None, ContentQuery::Read(batch))
                .await?;
            bytes.extend_from_slice(&answer.into_bytes());
        }
        let parse = move || -> Result<BTreeSet<String>, String> {
            let manifest = Manifest::parse(&bytes)?;
            Ok(manifest
                .files()
                .map(|(digest, _)| digest.to_owned())
                .collect())
        };
        prism_spawn::blocking(parse)
            .await
            .map_err(|error| error.to_string())?
    }
}
