//! Reads a stage's uploaded files, to name those that changed and to see which variables they use.

use std::collections::{BTreeMap, BTreeSet};

use prism_protocol::rpc;
use prism_spec::{ContentRange, HiddenPosition, JobSpec, Manifest, TASK_DIR, limits};
use prism_state::{blob_key, decode_blob, files_of};

use crate::app::App;
use crate::routes::contents;

/// A larger file that is not executable is taken for data, and is not searched.
const SCRIPT_BYTES_MAX: u64 = 1 << 20;
/// Programs that are larger in total are assumed to read every variable.
const SEARCH_BYTES_MAX: u64 = 64 << 20;

/// Reads objects of the stage's namespace, one after another.
async fn read(app: &App, spec: &JobSpec, objects: Vec<ContentRange>) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    for batch in Vec::from_iter(ContentRange::batches(objects)) {
        let call = rpc::ReadContent(spec.namespace.to_string(), batch);
        bytes.extend_from_slice(&contents::call(app, call).await.ok()?);
    }
    Some(bytes)
}

/// The manifests of the trees in the working directory, or `None` if one cannot be read.
pub(super) async fn manifests(app: &App, spec: &JobSpec) -> Option<Vec<Manifest>> {
    let mut manifests = Vec::new();
    for tree in &spec.project.trees {
        if tree.at != TASK_DIR {
            continue;
        }
        let size = rpc::ContentSize(spec.namespace.to_string(), tree.sha256.clone());
        let size = contents::call(app, size).await.ok();
        let size = size.filter(|size| *size <= limits::MANIFEST_MAX)?;
        let bytes = read(app, spec, vec![ContentRange::rest(&tree.sha256, size, 0)]).await?;
        manifests.push(Manifest::parse(&bytes).ok()?);
    }
    Some(manifests)
}

/// Hides the variables with a task's position that the stage's spec and files do not mention.
pub(super) async fn hidden_position(app: &App, spec: &JobSpec) -> HiddenPosition {
    search(app, spec).await.unwrap_or_default()
}

async fn search(app: &App, spec: &JobSpec) -> Option<HiddenPosition> {
    let mut hidden = HiddenPosition::in_spec(spec);
    if hidden == HiddenPosition::default() {
        return None;
    }
    for sha256 in BTreeSet::from_iter(files_of(spec).map(|file| &file.sha256)) {
        let key = blob_key(sha256);
        // A dry run has not stored its new files, whose tasks match no earlier one anyway.
        if let Some(stored) = app.control.store().get(key.as_bytes(), None).await.ok()? {
            hidden = hidden.with_text(decode_blob(key.as_bytes(), &stored.value).ok()?);
        }
    }
    let mut programs = BTreeMap::new();
    for manifest in manifests(app, spec).await? {
        for (sha256, file) in manifest.files() {
            if file.size > 0 && (file.executable || file.size <= SCRIPT_BYTES_MAX) {
                programs.insert(sha256.to_owned(), ContentRange::rest(sha256, file.size, 0));
            }
        }
    }
    if programs.values().map(|file| file.size).sum::<u64>() > SEARCH_BYTES_MAX {
        return None;
    }
    let bytes = read(app, spec, programs.into_values().collect()).await?;
    prism_spawn::blocking(move || hidden.with_text(&bytes))
        .await
        .ok()
}
