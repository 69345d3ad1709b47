//! Prevents resuming an incomplete run after a later run has redone its work, which would mix their outputs.

use std::path::Path;

use prism_api::{JobView, routes};
use prism_spec::{JobSpec, limits};

use crate::directory::RunDir;
use crate::directory::typed;
use crate::labels::{RUN_LABEL, UNNAMED, WORK_LABEL, WRITES_LABEL};

/// Returns the label that records where this run can write, if it fits beside `label_count` other
/// labels. Earlier runs use it to detect overwritten files. A run without the label may have
/// written anywhere.
pub fn writes_label(spec: &JobSpec, label_count: usize) -> Option<(String, String)> {
    if !spec.isolation.is_isolated() || label_count >= limits::LABELS_MAX {
        return None;
    }
    let fits =
        |root: &&str| root.len() <= limits::LABEL_VALUE_MAX && !root.contains(char::is_control);
    let contains_all = |root: &&str| writable_paths(spec).all(|path| path.starts_with(root));
    let root = match writable_paths(spec).next() {
        Some(first) => {
            let ancestors = first.ancestors().filter_map(Path::to_str);
            ancestors.filter(fits).find(contains_all)?
        }
        None => "nowhere",
    };
    Some((WRITES_LABEL.to_owned(), root.to_owned()))
}

fn writable_paths(spec: &JobSpec) -> impl Iterator<Item = &Path> {
    let writable = spec.volumes.iter().filter(|volume| !volume.read_only);
    writable.map(|volume| Path::new(&volume.path))
}

/// Finds a later run of the same name that repeated the work of `run` or may have overwritten its files.
pub fn find_superseding<'a>(
    run: &JobView,
    file: &JobSpec,
    others: &'a [JobView],
) -> Option<&'a JobView> {
    // A sweep's results are stored with the sweep itself.
    if file.sweep().is_some() {
        return None;
    }
    let work = run.labels.get(WORK_LABEL);
    let recorded = others.iter().find(|other| other.id == run.id);
    let end = run.finished.or(recorded.and_then(|run| run.finished));
    others.iter().find(|other| {
        // Overlapping runs were intentionally concurrent.
        let is_later = other.id > run.id && end.is_none_or(|end| other.created >= end);
        let is_same = work.is_some() && other.labels.get(WORK_LABEL) == work;
        // Jobs from `job submit` have no run label, so match them by kind and task count.
        let is_similar = !other.labels.contains_key(RUN_LABEL)
            && (other.kind, other.counts.completed) == (run.kind, run.counts.total);
        let root = other.labels.get(WRITES_LABEL);
        let root = Path::new(root.map_or("/", String::as_str));
        let same_size = (other.kind, other.counts.total) == (run.kind, run.counts.total);
        // An unsandboxed process may have written anywhere.
        let may_overwrite = writable_paths(file)
            .any(|path| path.starts_with(root) || root.starts_with(path))
            || !file.isolation.is_isolated() && root.is_absolute() && same_size;
        // Unnamed commands share a default name but may be unrelated.
        let is_related = run.name != UNNAMED || same_size;
        is_later
            && is_related
            && other.namespace == run.namespace
            && other.counts.completed > 0
            && (may_overwrite || is_same || is_similar)
    })
}

fn server_run_path(file: &JobSpec) -> Option<std::path::PathBuf> {
    let digest =
        crate::digest::hex_digest(&format!("on a server {}/{}", file.namespace, file.name));
    Some(
        RunDir::of(&digest)
            .ok()?
            .dir
            .with_extension(crate::group::EXTENSION),
    )
}

/// Saves the view of a server run for local runs of the same name to check, if there are any.
pub async fn record_server_run(
    client: &prism_client::Client,
    file: &JobSpec,
    id: &str,
) -> Option<()> {
    RunDir::of_job(file.name.as_str())?;
    let run = client
        .call(routes::JobGet.at(id))
        .await
        .ok()
        .filter(|run| run.counts.completed > 0)?;
    let text = serde_json::to_vec(&JobView { spec: None, ..run }).ok()?;
    std::fs::write(server_run_path(file)?, text).ok()
}

/// Returns the local runs with this name, and the last one that was watched on a server.
pub fn known_runs(file: &JobSpec) -> Vec<JobView> {
    let run_dirs = RunDir::all_of_job(file.name.as_str());
    let last = |run_dir: &RunDir| {
        let mut view = run_dir.view()?;
        // Treat an interrupted run as finished when its view was last saved.
        if view["finished"].is_null() {
            view["finished"] = serde_json::json!(run_dir.view_modified());
        }
        Some(view)
    };
    let views = run_dirs
        .iter()
        .flat_map(|run_dir| last(run_dir).into_iter().chain(run_dir.earlier_views()));
    let server_view = server_run_path(file).and_then(|path| crate::directory::read_view(&path));
    views
        .chain(server_view)
        // A pipeline's directory also has the jobs of its other stages.
        .filter(|view| view["name"] == file.name.as_str())
        .filter_map(|view| typed(&view).ok())
        .collect()
}
