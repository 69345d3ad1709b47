//! Prevents resuming an incomplete run after a later run has redone its work, which would mix their outputs.

use std::path::Path;

use prism_api::{JobView, routes};
use prism_spec::{JobSpec, limits};

use crate::directory::RunDir;
use crate::directory::typed;
use crate::labels::{RUN_LABEL, UNNAMED, WORK_LABEL, WRITES_LABEL};

/// The label by which earlier runs see whether this one may have written over their files, if it has room beside so many `others`. A run
/// without it may have written anywhere.
pub fn label(spec: &JobSpec, others: usize) -> Option<(String, String)> {
    if !spec.isolation.is_isolated() || others >= limits::LABELS_MAX {
        return None;
    }
    let fits = |top: &&str| top.len() <= limits::LABEL_VALUE_MAX && !top.contains(char::is_control);
    let holds_all = |top: &&str| written(spec).all(|path| path.starts_with(top));
    let top = match written(spec).next() {
        Some(first) => {
            let above = first.ancestors().filter_map(Path::to_str);
            above.filter(fits).find(holds_all)?
        }
        None => "nowhere",
    };
    Some((WRITES_LABEL.to_owned(), top.to_owned()))
}

fn written(spec: &JobSpec) -> impl Iterator<Item = &Path> {
    let open = spec.volumes.iter().filter(|volume| !volume.read_only);
    open.map(|volume| Path::new(&volume.path))
}

/// The one among the runs of its name that did the same work since, or may have written over its files.
pub fn by<'a>(run: &JobView, file: &JobSpec, others: &'a [JobView]) -> Option<&'a JobView> {
    // What a sweep has found is kept with it.
    if file.sweep().is_some() {
        return None;
    }
    let work = run.labels.get(WORK_LABEL);
    let here = others.iter().find(|other| other.id == run.id);
    let end = run.finished.or(here.and_then(|run| run.finished));
    others.iter().find(|other| {
        // Those that ran side by side were meant to.
        let is_later = other.id > run.id && end.is_none_or(|end| other.created >= end);
        let is_same = work.is_some() && other.labels.get(WORK_LABEL) == work;
        // What `job submit` made has no label, and is told by its shape.
        let is_alike = !other.labels.contains_key(RUN_LABEL)
            && (other.kind, other.counts.completed) == (run.kind, run.counts.total);
        let top = other.labels.get(WRITES_LABEL);
        let top = Path::new(top.map_or("/", String::as_str));
        let same_size = (other.kind, other.counts.total) == (run.kind, run.counts.total);
        // A plain process may have written anywhere.
        let writes = written(file).any(|path| path.starts_with(top) || top.starts_with(path))
            || !file.isolation.is_isolated() && top.is_absolute() && same_size;
        // Commands without a name have one in common, and may have nothing else.
        let is_related = run.name != UNNAMED || same_size;
        is_later
            && is_related
            && other.namespace == run.namespace
            && other.counts.completed > 0
            && (writes || is_same || is_alike)
    })
}

fn file_of_server(file: &JobSpec) -> Option<std::path::PathBuf> {
    let digest =
        crate::digest::hex_digest(&format!("on a server {}/{}", file.namespace, file.name));
    Some(
        RunDir::of(&digest)
            .ok()?
            .dir
            .with_extension(crate::group::EXTENSION),
    )
}

/// Keeps a run on a server for the runs of its name without one, if there are any.
pub async fn keep_of_server(client: &prism_client::Client, file: &JobSpec, id: &str) -> Option<()> {
    RunDir::of_job(file.name.as_str())?;
    let run = client
        .call(routes::JobGet.at(id))
        .await
        .ok()
        .filter(|run| run.counts.completed > 0)?;
    let text = serde_json::to_vec(&JobView { spec: None, ..run }).ok()?;
    std::fs::write(file_of_server(file)?, text).ok()
}

/// The runs of a name that were made without a server, and the last that was watched on one.
pub fn runs_here(file: &JobSpec) -> Vec<JobView> {
    let homes = RunDir::all_of_job(file.name.as_str());
    let last = |home: &RunDir| {
        let mut view = home.view()?;
        // One that was interrupted ended when it was last seen.
        if view["finished"].is_null() {
            view["finished"] = serde_json::json!(home.view_modified());
        }
        Some(view)
    };
    let views = homes
        .iter()
        .flat_map(|home| last(home).into_iter().chain(home.earlier_views()));
    let of_server = file_of_server(file).and_then(|path| crate::directory::read_view(&path));
    views
        .chain(of_server)
        .filter_map(|view| typed(&view).ok())
        .collect()
}
