//! Gathers the parts of a stage's key that are not in its spec: best values, the content of its
//! inputs and of a loaded image.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_protocol::rpc;
use prism_spec::{CauseKind, ImageRef, InputPart, JobInput, JobSpec, KeyParts, RunCause, StageKey};
use prism_state::{State, has_image};
use prism_types::{Digest, JobId, Name, NodeId, NodeState};
use sha2::{Digest as _, Sha256};

use super::earlier::EarlierJob;
use super::nodes::{self, NodeAway, NodeChecks, SavedTask};
use crate::app::App;

/// Maximum number of nodes that are asked for the version of a bucket input.
const BUCKET_NODES_MAX: usize = 4;

/// A stage's key, or the cause for which it has none.
pub(super) type KeyOrCause = Result<StageKey, RunCause>;

/// Fills in the `{SWEEP.best.NAME}` placeholders. A pending sweep is assumed to give the values that
/// the `newest` job got.
pub(super) fn with_best_values(
    state: &State,
    spec: &JobSpec,
    newest: Option<&EarlierJob>,
    pending: &[Name],
) -> Arc<JobSpec> {
    let mut probe = spec.clone();
    let is_pending = |text: &&str| {
        let id = prism_spec::after_target(text).parse::<JobId>().ok();
        let job = id.and_then(|id| state.job(id));
        job.is_some_and(|job| pending.contains(&job.spec().name))
    };
    if let Some(newest) = newest.filter(|_| !pending.is_empty()) {
        let sweeps = newest.spec.dependencies().filter(is_pending);
        probe.after.extend(sweeps.map(str::to_owned));
    }
    let mut filled = state.with_best(&probe).map_or(probe, Arc::unwrap_or_clone);
    filled.after.clone_from(&spec.after);
    Arc::new(filled)
}

/// Inputs from `pending` stages get their digest in `assumed`.
pub(super) async fn gather(
    nodes: NodeChecks<'_>,
    spec: &JobSpec,
    parts: &KeyParts,
    (pending, assumed): (&[Name], Option<&StageKey>),
) -> Result<KeyOrCause, NodeAway> {
    let unpinned = |source: String| Ok(Err(RunCause::new(CauseKind::Unpinned, source)));
    let mut key = StageKey {
        spec: parts.shared_digest(),
        ..StageKey::default()
    };
    if let (ImageRef::Named(name), None) = (&spec.image, spec.image.digest()) {
        key.image = loaded_image(nodes.app, name).await;
        if key.image.is_none() {
            return unpinned(format!("image {name}"));
        }
    }
    for input in &spec.attached.inputs {
        match bucket_version(nodes.app, &spec.namespace, &input.key).await {
            Some(version) => key.inputs.insert(input.at.clone(), version),
            None => return unpinned(format!("input {}", input.key)),
        };
    }
    for input in &spec.attached.job_inputs {
        let digest = match pending.iter().any(|stage| stage.as_str() == input.source) {
            true => Some(
                assumed
                    .and_then(|key| key.inputs.get(&input.at).copied())
                    .unwrap_or_default(),
            ),
            false => input_content(nodes, input).await?,
        };
        match digest {
            Some(digest) => key.inputs.insert(input.at.clone(), digest),
            None => return unpinned(format!("input {}", input.at)),
        };
    }
    Ok(Ok(key))
}

/// Hashes the files that an input mounts. The order of tasks' indexes counts, never that in which
/// they finished.
async fn input_content(
    nodes: NodeChecks<'_>,
    input: &JobInput,
) -> Result<Option<Digest>, NodeAway> {
    let selected = |state: &State| {
        let job = state.job(input.source.parse().ok()?)?;
        if input.part == InputPart::Best {
            let best = state.task(job.id(), job.sweep()?.best()?.index)?;
            return Some((
                vec![SavedTask::of(nodes.app, state, job.id(), &best)?],
                false,
            ));
        }
        let tasks = SavedTask::all(nodes.app, state, job.id());
        Some((tasks, job.record().tasks > 1))
    };
    let Some((tasks, has_directories)) = nodes.app.control.read(selected).await else {
        return Ok(None);
    };
    let Some(digests) = nodes.readable_digests(&tasks).await? else {
        return Ok(None);
    };
    let mut content = Sha256::new();
    for (saved, digest) in tasks.iter().zip(digests) {
        if has_directories {
            content.update(saved.task.index.to_be_bytes());
        }
        content.update(digest.0);
    }
    Ok(Some(Digest(content.finalize().into())))
}

async fn bucket_version(app: &App, namespace: &Name, key: &str) -> Option<Digest> {
    let with_bucket = |state: &State| {
        let nodes = state.nodes().map(|node| node.record());
        let nodes = nodes.filter(|it| it.offers.bucket.is_some() && it.pool.is_none());
        let connected = nodes.filter(|it| app.control.node(it.id).is_some());
        Vec::from_iter(connected.map(|it| it.id).take(BUCKET_NODES_MAX))
    };
    for id in app.control.read(with_bucket).await {
        let (namespace, key) = (namespace.clone(), key.to_owned());
        if let Some(node) = nodes::connected(app, id).await
            && let Ok(version) = nodes::call(&node, rpc::BucketVersion { namespace, key }).await
        {
            return Some(version);
        }
    }
    None
}

/// Hashes the images that nodes have loaded under a name, since a task may run on any of them.
async fn loaded_image(app: &App, name: &str) -> Option<Digest> {
    let holders = |state: &State| -> Vec<NodeId> {
        let nodes = state.nodes().map(|node| node.record());
        let online = nodes.filter(|it| it.state != NodeState::Offline);
        let holders = online.filter(|it| has_image(&it.facts.images, name));
        holders.map(|it| it.id).collect()
    };
    let ask = |id: NodeId| async move {
        let node = nodes::connected(app, id).await?;
        let (_, images) = nodes::call(&node, rpc::StoredImages {}).await.ok()?;
        let mut current = images.into_iter().filter(|image| !image.is_replaced);
        let image = current.find(|image| has_image(&BTreeSet::from([image.name.clone()]), name))?;
        Some(image.digest)
    };
    let calls = Vec::from_iter(app.control.read(holders).await.into_iter().map(ask));
    let digests: Option<BTreeSet<String>> =
        futures::future::join_all(calls).await.into_iter().collect();
    let digests = digests.filter(|all| !all.is_empty())?;
    Some(Digest::of(String::from_iter(digests).as_bytes()))
}
