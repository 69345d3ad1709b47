//! Stores task output files (blocking). `kept/JOB` holds `rule.json`, a manifest per attempt and
//! content links in `files`. Manifests and content are uploaded to the bucket under `JOB`; `unsent`
//! lists pending uploads.

pub(crate) mod input_links;
pub(crate) mod reuse;
mod uploads;
pub(crate) mod walk;

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use prism_background::node_conditions;
use prism_fs::{entries, private_dir, replace};
use prism_spec::{ContentRange, JobSpec, Manifest, Outputs, limits};
use prism_types::{
    ConditionKind, JobId, LateFailure, MessageMarker, Name, Reason, RunNote, RunReport, TaskRef,
};
use serde::{Deserialize, Serialize};

use crate::Config;
use crate::session::WorkerShared;
use crate::staging::{owner_dir, store};
use input_links::InputMount;

/// Marker name that stands for all manifests of a job that ran without a bucket.
const ALL_MANIFESTS: &str = "all";
/// An upload pending for longer than this is reported to the cluster.
const UPLOAD_LAG_THRESHOLD: std::time::Duration = std::time::Duration::from_secs(2);

/// A job's output settings, saved for tasks that finish before a restarted worker receives the job again.
#[derive(Serialize, Deserialize)]
struct OutputRule {
    namespace: Name,
    outputs: Outputs,
    aggregate: Option<u32>,
    bytes_max: u64,
    /// Whether a task fails unless it writes every entry of `outputs`. A stage's results are cached
    /// and passed on unattended, so a note would go unread.
    #[serde(default)]
    is_required: bool,
    #[serde(default)]
    inputs: Vec<InputMount>,
    /// The working directories of a stage's uploads, from the topmost down.
    #[serde(default)]
    layers: Vec<PathBuf>,
}

pub(crate) fn save_rule(
    config: &Config,
    job: JobId,
    spec: &JobSpec,
    inputs: Vec<InputMount>,
    layers: &[PathBuf],
) -> io::Result<()> {
    if spec.project.outputs.paths.is_empty() {
        return Ok(());
    }
    if config.offers.bucket.is_none() {
        replace(&pending_marker(config, job, ALL_MANIFESTS), b"")?;
    }
    let layers = layers.iter().filter(|_| spec.is_stage());
    let rule = OutputRule {
        namespace: spec.namespace.clone(),
        outputs: spec.project.outputs.clone(),
        aggregate: spec.sweep().and_then(|sweep| sweep.aggregate_index()),
        bytes_max: spec
            .resources
            .disk
            .max(prism_runtime::Scratch::DEFAULT_DISK)
            .0,
        is_required: spec.is_stage(),
        inputs,
        layers: layers.map(|layer| layer.join("work")).collect(),
    };
    replace(
        &owner_dir(config, job.0).join("rule.json"),
        &serde_json::to_vec(&rule)?,
    )
}

fn rule(config: &Config, job: JobId) -> Option<OutputRule> {
    serde_json::from_slice(&fs::read(owner_dir(config, job.0).join("rule.json")).ok()?).ok()
}

pub(crate) fn manifest_name(task: TaskRef) -> String {
    format!("{}.{}.json", task.index, task.attempt)
}

/// Saves a task's output files before its scratch directory is removed. The task fails if they cannot be saved.
pub(crate) fn save(shared: &WorkerShared, task: TaskRef, scratch: &Path, report: &mut RunReport) {
    let Some(rule) = rule(&shared.config, task.job) else {
        return;
    };
    match report.failure() {
        // A beam that was stopped or timed out may still be the best.
        None | Some(Reason::Cancelled | Reason::Timeout) => {}
        Some(Reason::StartFailed) => return,
        // The work is finished, and no retry will write these files again.
        Some(_) if report.late_failure() == Some(LateFailure::Unsaved) => {}
        Some(_) if rule.outputs.on_failure => {}
        Some(_) => return,
    }
    let collected = collect(shared, task, scratch, &rule);
    if collected.is_err() {
        report.notes.insert(RunNote::NotSaved);
    }
    let manifest = collected.unwrap_or_else(|e| Manifest {
        refused: vec![format!(
            "the files {not_saved}: {e}",
            not_saved = MessageMarker::NotSaved
        )],
        ..Manifest::default()
    });
    report_missing(&rule, &manifest.missing, report);
    if !manifest.refused.is_empty() {
        report.notes.insert(RunNote::OutputFiles);
        report.fail_late(
            LateFailure::Unsaved,
            &format!(
                "{prefix}{}",
                manifest.refused.join("; "),
                prefix = MessageMarker::OutputFiles
            ),
        );
    }
    if let Err(e) = upload(&shared.config, task.job, &manifest_name(task)) {
        report.add_note(
            RunNote::OutputFiles,
            &format!(
                "{prefix}the upload to the bucket failed when the task finished; its node keeps retrying: {e}",
                prefix = MessageMarker::OutputFiles
            ),
        );
    }
}

/// `missing` also has notes on skipped links, which never fail a task.
fn report_missing(rule: &OutputRule, missing: &[String], report: &mut RunReport) {
    if missing.is_empty() || report.failure().is_some() {
        return;
    }
    let text = format!("the task did not write {}", missing.join(", "));
    if rule.is_required && missing.iter().any(|it| rule.outputs.paths.contains(it)) {
        let why = format!(
            "{text}; each task of a stage must write every entry of `outputs`, so list a directory if their files differ"
        );
        report.fail_late(LateFailure::Unsaved, &why);
    } else {
        let note = format!("{}{text}", MessageMarker::OutputFiles);
        report.add_note(RunNote::OutputFiles, &note);
    }
}

fn collect(
    shared: &WorkerShared,
    task: TaskRef,
    scratch: &Path,
    rule: &OutputRule,
) -> io::Result<Manifest> {
    let (config, dir) = (&shared.config, owner_dir(&shared.config, task.job.0));
    let (path, files, scope) = (
        dir.join(manifest_name(task)),
        dir.join("files"),
        store(config).scope(rule.namespace.as_str())?,
    );
    // The exit may be replayed after a restart.
    if let Ok(bytes) = fs::read(&path) {
        return Manifest::parse(&bytes).map_err(io::Error::other);
    }
    private_dir(&files)?;
    let root = Some(scratch.join("upper"))
        .filter(|upper| upper.exists())
        .unwrap_or_else(|| scratch.to_owned());
    let dirs = walk::TaskDirs {
        root: &root.join("work"),
        inputs: &rule.inputs,
        layers: &rule.layers,
    };
    // Other tasks use the files of inputs and uploads, whose modes must stay as they are.
    let keep = |file: &Path| match file.starts_with(&root) {
        true => scope.objects().adopt(file, &files),
        false => scope.objects().add_copy(file, &files),
    };
    let walk = || walk::collect(dirs, &rule.outputs.paths, rule.bytes_max, &keep);
    let mut manifest = match walk() {
        Err(e) if e.kind() == io::ErrorKind::PermissionDenied => shared
            .files
            .reclaim(&root)
            .map_err(io::Error::other)
            .and_then(|()| walk())?,
        walked => walked?,
    };
    manifest
        .missing
        .retain(|_| rule.aggregate != Some(task.index));
    prism_fs::sync(files)?;
    if config.offers.bucket.is_some() {
        replace(&pending_marker(config, task.job, &manifest_name(task)), b"")?;
    }
    replace(&path, &manifest.to_bytes()).map(|()| manifest)
}

pub(crate) fn link_if_absent(from: &Path, to: &Path) -> io::Result<()> {
    match fs::hard_link(from, to) {
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        linked => linked,
    }
}

pub(crate) fn pending_marker(config: &Config, job: JobId, name: &str) -> PathBuf {
    config.data_dir.join("unsent").join(format!("{job}.{name}"))
}

fn upload(config: &Config, job: JobId, name: &str) -> io::Result<()> {
    let (dir, marker) = (owner_dir(config, job.0), pending_marker(config, job, name));
    let Some(bucket) = config.offers.bucket.as_ref().filter(|_| marker.exists()) else {
        return Ok(());
    };
    let names = match name {
        ALL_MANIFESTS => entries(&dir)
            .map(|(name, _)| name)
            .filter(|name| name.starts_with(char::is_numeric) && name.ends_with(".json"))
            .collect(),
        _ if dir.join(name).exists() => vec![name.to_owned()],
        _ if dir.exists() => return Ok(()),
        _ => Vec::new(),
    };
    for name in names {
        let manifest = Manifest::parse(&fs::read(dir.join(&name))?).map_err(io::Error::other)?;
        for (sha256, _) in manifest.files() {
            bucket.put(
                &format!("{job}/files/{sha256}"),
                &dir.join("files").join(sha256),
            )?;
        }
        bucket.put(&format!("{job}/{name}"), &dir.join(name))?;
    }
    // A concurrent upload may have removed the marker.
    let _ = fs::remove_file(marker);
    Ok(())
}

pub(crate) fn has_upload_backlog(config: &Config) -> bool {
    entries(&config.data_dir.join("unsent"))
        .any(|(_, marker)| crate::staging::is_older(&marker, UPLOAD_LAG_THRESHOLD))
}

/// Retries pending uploads to the bucket.
pub(crate) fn upload_pending(config: &Config) {
    let key = ConditionKind::BucketUpload.of("outputs");
    for (marker, _) in entries(&config.data_dir.join("unsent")) {
        if let Some((Ok(job), name)) = marker
            .split_once('.')
            .map(|(job, name)| (job.parse(), name))
            && let Err(e) = upload(config, job, name)
        {
            node_conditions().raise(key.warning(&e));
            return tracing::warn!(error = %e, "could not upload outputs to the bucket; trying again in a minute");
        }
    }
    node_conditions().clear(&key);
}

/// Reads part of a stored file from this node, falling back to the bucket.
fn read(config: &Config, job: JobId, name: &str, offset: u64, max: u64) -> io::Result<Vec<u8>> {
    match (
        File::open(owner_dir(config, job.0).join(name)),
        &config.offers.bucket,
    ) {
        (Ok(file), _) => {
            let mut data = vec![0; file.metadata()?.len().saturating_sub(offset).min(max) as usize];
            file.read_exact_at(&mut data, offset).map(|()| data)
        }
        (Err(_), Some(bucket)) => bucket.get(&format!("{job}/{name}"), offset, max),
        (Err(e), None) => Err(e),
    }
}

pub(crate) fn manifest(config: &Config, task: TaskRef) -> io::Result<Vec<u8>> {
    read(
        config,
        task.job,
        &manifest_name(task),
        0,
        limits::MANIFEST_MAX,
    )
}

/// The manifest that [`save`] wrote on this node; empty if the job has no `outputs`.
pub(crate) fn saved_manifest(config: &Config, task: TaskRef) -> io::Result<Manifest> {
    let dir = owner_dir(config, task.job.0);
    if !dir.join("rule.json").try_exists()? {
        return Ok(Manifest::default());
    }
    Manifest::parse(&fs::read(dir.join(manifest_name(task)))?).map_err(io::Error::other)
}

pub(crate) fn piece(config: &Config, job: JobId, piece: &ContentRange) -> io::Result<Vec<u8>> {
    let length = ContentRange::checked_length(std::slice::from_ref(piece))
        .ok_or(io::ErrorKind::InvalidData)?;
    read(
        config,
        job,
        &format!("files/{}", piece.sha256),
        piece.offset,
        length.min(prism_spec::BATCH_BYTES),
    )
}

pub(crate) fn remove(config: &Config, job: JobId) -> io::Result<()> {
    // The marker usually does not exist.
    let _ = fs::remove_file(pending_marker(config, job, ALL_MANIFESTS));
    if let Some(rule) = rule(config, job) {
        store(config)
            .scope(rule.namespace.as_str())?
            .objects()
            .release(&owner_dir(config, job.0).join("files"));
    }
    config
        .offers
        .bucket
        .as_ref()
        .map_or(Ok(()), |bucket| bucket.remove(&job.to_string()))
}
