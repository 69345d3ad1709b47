//! Writes a job's files once, atomically, as read-only layers under `jobs/<job>/`: `common`,
//! `runner-<n>` and `aggregate`. Owner-only files go in `private/<part>` and are copied for each
//! task, because the task's user does not own files in a layer.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prism_faults::point;
use prism_protocol::JobBundle;
use prism_runtime::InlineFile;
use prism_spec::{FileSpec, JobSpec, Work};
use prism_types::{JobId, TimeMs};

use crate::metrics::ExpectedMetrics;

/// What every task gets.
const COMMON: &str = "common";
const PRIVATE: &str = "private";
/// Of a sweep: its [`ExpectedMetrics`], for beams that end before their job is known again.
const METRIC: &str = "metric";
/// Most bytes that are written for each task.
const PRIVATE_MAX: u64 = 256 << 10;

/// The directory of a job's files.
pub(crate) fn dir(data_dir: &Path, job: JobId) -> PathBuf {
    data_dir.join("jobs").join(job.to_string())
}

/// Writes the files of a job.
pub(crate) fn write(data_dir: &Path, bundle: &JobBundle) -> io::Result<()> {
    let target = dir(data_dir, bundle.job);
    let is_there = target.exists();
    let places = |part: &String| [PathBuf::from(part), Path::new(PRIVATE).join(part)];
    let mut parts = parts(&bundle.spec);
    // Of a job that is there, only the aggregate of an extension is new.
    parts.retain(|(part, files)| {
        !files.is_empty() && !places(part).iter().any(|p| target.join(p).exists())
    });
    let wanted = bundle
        .spec
        .sweep()
        .filter(|s| !is_there && s.watched().is_some());
    if parts.is_empty() && wanted.is_none() {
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
            let changed = with_times.then(|| bundle.spec.file_times[n]);
            let content = blobs.get(file.sha256.as_str()).ok_or_else(|| {
                io::Error::new(
                    io::ErrorKind::NotFound,
                    format!("the content of {} was not sent with the job", file.path),
                )
            })?;
            write_file(root, file, content, changed)?;
        }
    }
    if let Some(sweep) = wanted {
        fs::create_dir_all(&temporary)?;
        fs::write(
            temporary.join(METRIC),
            serde_json::to_vec(&ExpectedMetrics::of(sweep))?,
        )?;
    }
    point!("worker.inputs.before_rename")?;
    if is_there {
        fs::create_dir_all(target.join(PRIVATE))?;
        let new = parts.iter().flat_map(|(part, _)| places(part));
        for place in new.filter(|place| temporary.join(place).exists()) {
            fs::rename(temporary.join(&place), target.join(&place))?;
        }
        fs::remove_dir_all(&temporary)?;
    } else {
        fs::rename(&temporary, &target)?;
    }
    point!("worker.inputs.after_rename")
}

/// Whether a file is for its owner only. Where those are many, as after a strict umask, they are files like others.
fn is_private(file: &FileSpec, all: &[FileSpec]) -> bool {
    let hidden = |file: &FileSpec| file.mode & 0o044 == 0;
    let size = || {
        all.iter()
            .filter(|f| hidden(f))
            .map(|f| f.size)
            .sum::<u64>()
    };
    hidden(file) && size() <= PRIVATE_MAX
}

/// The files of a task that are written for it alone.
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
    changed: Option<TimeMs>,
) -> io::Result<()> {
    let relative = Path::new(&file.path);
    // Specs are checked when they are accepted; a path is checked again where it is used.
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
    if let Some(TimeMs(ms)) = changed {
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

/// The parts that task `index` gets, the one that wins first.
fn parts_of(spec: &JobSpec, index: u32) -> impl Iterator<Item = (String, &[FileSpec])> {
    let own = spec.sweep().map(|sweep| match sweep.beam(index) {
        Some((_, runner)) => format!("runner-{runner}"),
        None => aggregate_part(spec),
    });
    let has_none = own.is_none() && spec.files.is_empty();
    let all = if has_none { Vec::new() } else { parts(spec) };
    all.into_iter().rev().filter(move |(part, files)| {
        !files.is_empty() && (part == COMMON || Some(part) == own.as_ref())
    })
}

/// The layers that task `index` gets, topmost first.
pub(crate) fn layers(data_dir: &Path, job: JobId, spec: &JobSpec, index: u32) -> Vec<PathBuf> {
    let shares = |files: &[FileSpec]| files.iter().any(|file| !is_private(file, files));
    parts_of(spec, index)
        .filter(|(_, files)| shares(files))
        .map(|(part, _)| dir(data_dir, job).join(part))
        .collect()
}

/// An extension may bring another aggregate.
fn aggregate_part(spec: &JobSpec) -> String {
    match spec.revision() {
        0 => "aggregate".to_owned(),
        revision => format!("aggregate-{revision}"),
    }
}

/// What the beams of a job are to print, if it is a sweep.
pub(crate) fn wanted(data_dir: &Path, job: JobId) -> Option<ExpectedMetrics> {
    serde_json::from_slice(&fs::read(dir(data_dir, job).join(METRIC)).ok()?).ok()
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
