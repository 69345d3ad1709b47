//! Verifies saved outputs for the pipelines' cache, and links them under a later job (blocking).
//! Hard links let either job be removed without affecting the other.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use prism_fs::{entries, private_dir, replace};
use prism_spec::Manifest;
use prism_types::{Digest, JobId, TaskRef};

use super::{ALL_MANIFESTS, link_if_absent, manifest_name, pending_marker};
use crate::staging::owner_dir;
use crate::{Config, launch};

/// Returns a digest of each task's outputs, or `None` if they are not all on this node.
pub fn check_outputs(config: &Config, tasks: &[TaskRef]) -> Vec<Option<Digest>> {
    let digest = |task: &TaskRef| {
        let manifest = verified_manifest(config, *task).ok()?;
        Some(manifest.into_content_digest())
    };
    tasks.iter().map(digest).collect()
}

/// Reads a task's manifest, if every file in it was saved and still has its size.
fn verified_manifest(config: &Config, task: TaskRef) -> io::Result<Manifest> {
    let dir = owner_dir(config, task.job.0);
    let bytes = fs::read(dir.join(manifest_name(task)))?;
    let manifest = Manifest::parse(&bytes).map_err(io::Error::other)?;
    let files = dir.join("files");
    let is_intact = manifest.files().all(|(sha256, entry)| {
        fs::metadata(files.join(sha256)).is_ok_and(|file| file.len() == entry.size)
    });
    match is_intact && manifest.refused.is_empty() {
        true => Ok(manifest),
        false => Err(ErrorKind::NotFound.into()),
    }
}

/// Gives the first attempt of each index in `job` the logs and outputs of an earlier task. Returns
/// `false` for a task whose outputs could not be linked. That task has no manifest and no logs
/// afterwards, so it can run here.
///
/// # Errors
/// Fails if the links cannot be made durable. The job's ID must not be used then.
pub fn link_outputs(
    config: &Config,
    job: JobId,
    tasks: &[(u32, TaskRef)],
    has_outputs: bool,
) -> io::Result<Vec<bool>> {
    let first_attempt = |index| TaskRef {
        job,
        index,
        attempt: 1,
    };
    let dir = owner_dir(config, job.0);
    let mut linked = vec![true; tasks.len()];
    if has_outputs {
        for (is_linked, (index, from)) in linked.iter_mut().zip(tasks) {
            *is_linked = link_task(config, *from, first_attempt(*index)).is_ok();
        }
        if linked.contains(&true) {
            prism_fs::sync(dir.join("files"))?;
            prism_fs::sync(&dir)?;
            dir.parent().map_or(Ok(()), prism_fs::sync)?;
            // The bucket stores files by job, so the new job needs its own copy.
            replace(&pending_marker(config, job, ALL_MANIFESTS), b"")?;
        }
    }
    for ((index, from), _) in tasks.iter().zip(&linked).filter(|(_, it)| **it) {
        let [from, to] = [*from, first_attempt(*index)];
        let logs = |task| launch::task_logs(&config.data_dir, task);
        // Nodes trim old logs anyway, so a result stays valid without them.
        if let Err(error) = link_logs(&logs(from), &logs(to)) {
            tracing::debug!(%job, %error, "could not link the logs of a reused task");
        }
    }
    Ok(linked)
}

/// Links the manifest last, because readers take it as proof that the files exist.
fn link_task(config: &Config, from: TaskRef, to: TaskRef) -> io::Result<()> {
    let manifest = verified_manifest(config, from)?;
    let [source, target] = [from, to].map(|task| owner_dir(config, task.job.0));
    private_dir(&target.join("files"))?;
    // Removing the job releases its files only if it has a rule. A borrowed node's files have none.
    let rule = link_if_absent(&source.join("rule.json"), &target.join("rule.json"));
    prism_fs::if_found(rule)?;
    for (sha256, _) in manifest.files() {
        let name = Path::new("files").join(sha256);
        link_if_absent(&source.join(&name), &target.join(&name))?;
    }
    link_if_absent(
        &source.join(manifest_name(from)),
        &target.join(manifest_name(to)),
    )
}

fn link_logs(from: &Path, to: &Path) -> io::Result<()> {
    entries(from).try_for_each(|(name, path)| {
        private_dir(to)?;
        link_if_absent(&path, &to.join(name))
    })
}
