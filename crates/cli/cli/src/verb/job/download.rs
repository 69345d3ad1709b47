//! Downloads the output files of tasks into a directory.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use prism_api::{ApiRequest, JobView, OutputFile};
use prism_objects::sha256_of;

use super::files::{MARKER_FILE, file_request};
use crate::exit::Failure;
use crate::output::{CliOutput, human};
use crate::project::Progress;
use crate::server::Server;

/// What a download does with a file that has an output's name and other content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExistingFiles {
    /// The user named the directory, as for `cp`.
    Replace,
    /// A repeated run downloads by itself, and the user may have edited its earlier files.
    Keep,
}

/// Downloads the files of one task, or of all tasks, into `dir`.
pub async fn fetch_all(
    server: &Server,
    (job, task): (&JobView, Option<u32>),
    files: &[(u32, &OutputFile)],
    (dir, existing): (&Path, ExistingFiles),
    out: &CliOutput,
) -> Result<(), Failure> {
    let id = job.id.to_string();
    if prism_fs::entries(dir).next().is_none() {
        fs::create_dir_all(dir)
            .and_then(|()| fs::write(dir.join(MARKER_FILE), ""))
            .map_err(write_error(dir))?;
    }
    let mut downloaded = std::collections::BTreeSet::from([dir.join(MARKER_FILE)]);
    let (mut done, total, mut progress) = (
        0,
        files.iter().map(|(_, file)| file.size).sum(),
        Progress::new(),
    );
    for (index, file) in files {
        let task_dir = if task.is_some() || job.counts.total == 1 {
            dir.to_owned()
        } else {
            dir.join(index.to_string())
        };
        let request = file_request(&id, *index, file);
        let report = |received| progress.report("fetching", done + received, total);
        let path = task_dir.join(&file.path);
        if let Some(partial) = fetch(server, request, file, &task_dir, report).await? {
            if existing == ExistingFiles::Keep
                && let Some(kept) = move_aside(&path).map_err(write_error(&path))?
            {
                let (path, name) = (path.display(), kept.display());
                out.note(&format!(
                    "{path} differed from the job's file, so it was renamed to {name}"
                ));
                downloaded.insert(kept);
            }
            fs::rename(partial, &path).map_err(write_error(&path))?;
        }
        done += file.size;
        downloaded.insert(path);
    }
    let mut present = ignore::WalkBuilder::new(dir)
        .standard_filters(false)
        .build()
        .flatten()
        .map(ignore::DirEntry::into_path);
    if dir.join(MARKER_FILE).exists()
        && let Some(old) = present.find(|path| path.is_file() && !downloaded.contains(path))
    {
        out.note(&format!(
            "the directory also contains files that are not from this download, such as {}",
            old.display()
        ));
    }
    let task_suffix = task.map_or(String::new(), |task| format!(" of task {task}"));
    out.note(&format!(
        "{}{task_suffix} ({}) in {}",
        human::plural(files.len() as u64, "file"),
        human::size(total),
        dir.display()
    ));
    Ok(())
}

fn write_error(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |e| {
        Failure::failed(
            prism_types::Fault::Output,
            format!("cannot write {}: {e}", path.display()),
        )
    }
}

/// Renames the file at `path`, if there is one, to the first free name of `NAME.old`, `NAME.old.2` and so on.
fn move_aside(path: &Path) -> io::Result<Option<PathBuf>> {
    let exists = |path: &Path| path.symlink_metadata().is_ok();
    if !exists(path) {
        return Ok(None);
    }
    let first = path.with_added_extension("old");
    let later = (2..=u32::MAX).map(|number| first.with_added_extension(number.to_string()));
    let mut names = std::iter::once(first.clone()).chain(later);
    let free = names.find(|name| !exists(name));
    let free = free.ok_or(io::ErrorKind::AlreadyExists)?;
    fs::rename(path, &free).map(|()| Some(free))
}

/// Downloads to a partial file, which is returned once its digest is verified. An interrupted download
/// resumes from that file. Returns `None` if the destination already has the content.
async fn fetch(
    server: &Server,
    mut request: ApiRequest<()>,
    file: &OutputFile,
    task_dir: &Path,
    mut on_progress: impl FnMut(u64),
) -> Result<Option<PathBuf>, Failure> {
    let (path, has_digest) = (task_dir.join(&file.path), |path: &Path| {
        File::open(path)
            .and_then(sha256_of)
            .is_ok_and(|(found, _)| found == file.sha256)
    });
    let failed = write_error(&path);
    if !prism_spec::is_beneath(&file.path) || !prism_spec::is_digest(&file.sha256) {
        return Err(failed(io::ErrorKind::InvalidFilename.into()));
    }
    if has_digest(&path) {
        return Ok(None);
    }
    let partial = path.with_file_name(format!(".{}.part", file.sha256));
    fs::create_dir_all(path.parent().unwrap_or(task_dir)).map_err(&failed)?;
    let mut writer = File::options()
        .append(true)
        .create(true)
        .mode(if file.executable { 0o777 } else { 0o666 })
        .open(&partial)
        .map_err(&failed)?;
    let mut received = writer.metadata().map_err(&failed)?.len();
    if received < file.size {
        if received > 0 {
            request = request.header("range", format!("bytes={received}-"));
        }
        let mut stream = server.client().stream(request).await?;
        while let Some(data) = stream.next().await? {
            writer.write_all(&data).map_err(&failed)?;
            received += data.len() as u64;
            on_progress(received);
        }
    }
    if !has_digest(&partial) {
        fs::remove_file(partial).map_err(&failed)?;
        return Err(failed(io::Error::other(
            "the downloaded file's digest does not match the task's output",
        )));
    }
    Ok(Some(partial))
}
