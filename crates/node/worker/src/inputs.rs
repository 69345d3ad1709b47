//! Writes a job's input files once, atomically, as read-only layers under `jobs/<job>/`.
//!
//! The files are grouped into parts: `common` for every task, and `runner-<n>` and `aggregate` for
//! a sweep's trials and its aggregate task. Owner-only files go in `private/<part>` and are copied
//! for each task, because the task's user does not own files in a layer.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prism_failpoints::point;
use prism_protocol::JobBundle;
use prism_runtime::InlineFile;
use prism_spec::{FileSpec, JobSpec, Work};
use prism_types::{JobId, TimeMs};

use crate::metrics::ExpectedMetrics;

/// The part with the files that every task gets.
const COMMON: &str = "common";
const PRIVATE: &str = "private";
/// The file with a sweep's [`ExpectedMetrics`], for beams (sweep trials) that finish before the
/// worker has received their job again.
const METRICS_FILE: &str = "metric";
/// Maximum total size of the private files copied for each task, in bytes.
const PRIVATE_BYTES_MAX: u64 = 256 << 10;

/// The directory of a job's files.
pub(crate) fn dir(data_dir: &Path, job: JobId) -> PathBuf {
    data_dir.join("jobs").join(job.to_string())
}

/// Writes the files of a job.
pub(crate) fn write(data_dir: &Path, bundle: &JobBundle) -> io::Result<()> {
    let target = dir(data_dir, bundle.job);
    let exists = target.exists();
    let part_paths = |part: &String| [PathBuf::from(part), Path::new(PRIVATE).join(part)];
    let mut parts = parts(&bundle.spec);
    // If the job's directory exists, the only new files can be those of the aggregate task of an extended sweep.
    parts.retain(|(part, files)| {
        !files.is_empty() && !part_paths(part).iter().any(|p| target.join(p).exists())
    });
    let metrics = ExpectedMetrics::of(&bundle.spec)
        .filter(|it| !exists && (it.objective.is_some() || it.rule.is_some() || it.has_model_apis));
    if parts.is_empty() && metrics.is_none() {
        return Ok(());
    }
    let blobs: BTreeMap<&str, &Bytes> = bundle.blobs.iter().map(|(k, v)| (k.as_str(), v)).collect();
    let temporary = data_dir.join("jobs").join(format!(".{}", bundle.job));
    if temporary.exists() {
        fs::remove_dir_all(&temporary)?;
    }
    point!("worker.inputs.before_write")?;
    for (part, files) in &parts {
        let shared = temporary.join(part).join("work");
        let private = temporary.join(PRIVATE).join(part);
        let with_times = part == COMMON && bundle.spec.file_times.len() == files.len();
        for (n, file) in files.iter().enumerate() {
            let root = if is_private(file, files) {
                &private
            } else {
                &shared
            };
            let modified = with_times.then(|| bundle.spec.file_times[n]);
            let content = blobs.get(file.sha256.as_str()).ok_or_else(|| {
                io::Error::new(
                    io::ErrorKind::NotFound,
                    format!("the content of {} was not sent with the job", file.path),
                )
            })?;
            write_file(root, file, content, modified)?;
        }
    }
    if let Some(metrics) = metrics {
        fs::create_dir_all(&temporary)?;
        fs::write(temporary.join(METRICS_FILE), serde_json::to_vec(&metrics)?)?;
    }
    point!("worker.inputs.before_rename")?;
    if exists {
        fs::create_dir_all(target.join(PRIVATE))?;
        let new = parts.iter().flat_map(|(part, _)| part_paths(part));
        for relative in new.filter(|relative| temporary.join(relative).exists()) {
            fs::rename(temporary.join(&relative), target.join(&relative))?;
        }
        fs::remove_dir_all(&temporary)?;
    } else {
        fs::rename(&temporary, &target)?;
    }
    point!("worker.inputs.after_rename")
}

/// Whether a file is owner-only. If such files exceed the size limit, as with a strict umask, they
/// are treated as ordinary files.
fn is_private(file: &FileSpec, all: &[FileSpec]) -> bool {
    let is_owner_only = |file: &FileSpec| file.mode & 0o044 == 0;
    let size = || {
        all.iter()
            .filter(|f| is_owner_only(f))
            .map(|f| f.size)
            .sum::<u64>()
    };
    is_owner_only(file) && size() <= PRIVATE_BYTES_MAX
}

/// Reads the private files that are copied for task `index`.
pub(crate) fn private(
    data_dir: &Path,
    job: JobId,
    spec: &JobSpec,
    index: u32,
) -> io::Result<Vec<InlineFile>> {
    let mut found = Vec::new();
    for (part, files) in parts_of(spec, index) {
        let root = dir(data_dir, job).join(PRIVATE).join(&part);
        for file in files.iter().filter(|file| is_private(file, files)) {
            found.push(InlineFile {
                path: file.path.clone(),
                content: fs::read(root.join(&file.path))?.into(),
                mode: file.mode,
            });
        }
    }
    Ok(found)
}

fn write_file(
    root: &Path,
    file: &FileSpec,
    content: &[u8],
    modified: Option<TimeMs>,
) -> io::Result<()> {
    let relative = Path::new(&file.path);
    // Specs are validated on submission, but check the path again before using it.
    if !relative
        .components()
        .all(|c| matches!(c, Component::Normal(_)))
    {
        return Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("{:?} is outside the working directory", file.path),
        ));
    }
    let path = root.join(relative);
    let parent = path.parent().unwrap_or(root);
    fs::create_dir_all(parent)?;
    let mut out = fs::OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o644)
        .open(&path)?;
    out.write_all(content)?;
    if let Some(TimeMs(ms)) = modified {
        out.set_modified(SystemTime::UNIX_EPOCH + Duration::from_millis(ms))?;
    }
    out.set_permissions(fs::Permissions::from_mode(file.mode & 0o755 | 0o444))
}

/// The named parts of a job's files.
fn parts(spec: &JobSpec) -> Vec<(String, &[FileSpec])> {
    let mut parts = vec![(COMMON.to_owned(), spec.files.as_slice())];
    if let Work::Sweep(sweep) = &spec.work {
        for (i, runner) in sweep.runners.iter().enumerate() {
            parts.push((format!("runner-{i}"), runner.files.as_slice()));
        }
        if let Some(aggregate) = &sweep.aggregate {
            parts.push((aggregate_part(spec), aggregate.files.as_slice()));
        }
    }
    parts
}

/// The parts that task `index` gets, highest precedence first.
fn parts_of(spec: &JobSpec, index: u32) -> impl Iterator<Item = (String, &[FileSpec])> {
    let task_part = spec.sweep().map(|sweep| match sweep.beam(index) {
        Some((_, runner)) => format!("runner-{runner}"),
        None => aggregate_part(spec),
    });
    let has_no_files = task_part.is_none() && spec.files.is_empty();
    let all = if has_no_files {
        Vec::new()
    } else {
        parts(spec)
    };
    all.into_iter().rev().filter(move |(part, files)| {
        !files.is_empty() && (part == COMMON || Some(part) == task_part.as_ref())
    })
}

/// The layers that task `index` gets, topmost first.
pub(crate) fn layers(data_dir: &Path, job: JobId, spec: &JobSpec, index: u32) -> Vec<PathBuf> {
    let has_shared = |files: &[FileSpec]| files.iter().any(|file| !is_private(file, files));
    parts_of(spec, index)
        .filter(|(_, files)| has_shared(files))
        .map(|(part, _)| dir(data_dir, job).join(part))
        .collect()
}

/// The aggregate's part name. It includes the revision, because a sweep extension may replace the aggregate.
fn aggregate_part(spec: &JobSpec) -> String {
    match spec.revision() {
        0 => "aggregate".to_owned(),
        revision => format!("aggregate-{revision}"),
    }
}

/// Reads the metrics that a sweep's beams should print. Returns `None` for other jobs.
pub(crate) fn expected_metrics(data_dir: &Path, job: JobId) -> Option<ExpectedMetrics> {
    serde_json::from_slice(&fs::read(dir(data_dir, job).join(METRICS_FILE)).ok()?).ok()
}

/// Removes the files of a job.
pub(crate) fn remove(data_dir: &Path, job: JobId) {
    match fs::remove_dir_all(dir(data_dir, job)) {
        Ok(()) => {}
        Err(e) if e.kind() == io::ErrorKind::NotFound => {}
        Err(e) => {
            tracing::warn!(%job, error = %e, "could not remove the files of a job; they are removed at the next start")
        }
    }
}
