//! `job files` and `sweep files`: list or download the output files of tasks.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use prism_api::{ApiRequest, JobView, OutputFile, TaskFiles, routes};
use prism_objects::sha256_of;

use crate::exit::{CliResult, Exit, Failure};
use crate::output::{CliOutput, Column, Table, human};
use crate::project::Progress;
use crate::server::Server;

/// Marker file in a download directory. It excludes the directory from project uploads.
pub const MARKER_FILE: &str = ".prism-outputs";

/// List or download the output files of tasks.
#[derive(clap::Args, Debug)]
pub struct FilesArgs {
    /// Job or sweep ID or name
    pub job: String,
    /// Download into this directory, with one subdirectory per task if there are several
    #[arg(short, long)]
    dir: Option<PathBuf>,
    /// Select one task or beam (sweep trial) by index or name
    #[arg(long, visible_alias = "beam", value_name = "N")]
    task: Option<String>,
    /// Select the best beam of a sweep
    #[arg(long, conflicts_with = "task")]
    best: bool,
}

/// The meaning of outputs that consist only of empty directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoFiles {
    /// The user expected a file.
    Fails,
    /// A stage lists a directory for its optional files.
    IsAllowed,
}

/// Lists the output files of one task, or of all finished tasks.
pub async fn list(server: &Server, id: &str, task: Option<u32>) -> Result<Vec<TaskFiles>, Failure> {
    let (mut all, mut cursor) = (Vec::new(), None);
    loop {
        let page = server
            .call(
                routes::JobFiles
                    .at(id)
                    .maybe("task", task)
                    .maybe("cursor", cursor),
            )
            .await?;
        all.extend(page.items);
        cursor = page.next;
        if cursor.is_none() {
            return Ok(all);
        }
    }
}

/// Builds the download request for one file.
pub fn file_request(id: &str, task: u32, file: &OutputFile) -> ApiRequest<()> {
    routes::JobFile
        .at(id)
        .query("task", task)
        .query("path", &file.path)
}

/// Lists or downloads the selected files.
///
/// # Errors
/// Fails on a server or disk error, or if no files match.
pub async fn run(args: &FilesArgs, server: &Server, out: &CliOutput) -> CliResult {
    deliver(args, NoFiles::Fails, server, out).await
}

async fn deliver(
    args: &FilesArgs,
    no_files: NoFiles,
    server: &Server,
    out: &CliOutput,
) -> CliResult {
    let job = server.call(routes::JobGet.at(&args.job)).await?;
    let (id, mut task, mut exit) = (job.id.to_string(), None, Exit::Ok);
    if let Some(text) = &args.task {
        task = Some(super::logs::index_of(server, &id, text).await?);
    }
    let not_found = |what: &str| {
        Failure::internal(format!("{} has {what}", job.name))
            .with_reason(prism_types::Reason::NotFound, "")
            .next(format!("prismctl job results {id}"))
    };
    if args.best {
        let sweep = server
            .call(routes::SweepGet.at(&id).query("summary", true))
            .await?;
        task = Some(sweep.best.ok_or_else(|| not_found("no best beam"))?.index);
    }
    if !job.status.is_final() {
        out.note(&format!(
            "{} has not finished; only files of finished tasks are included",
            job.name
        ));
    }
    let all = list(server, &id, task).await?;
    note_problems(&all, out);
    if all.iter().any(|entry| entry.problem.is_some()) {
        exit = Exit::Partial;
    }
    let files: Vec<(u32, &OutputFile)> = all
        .iter()
        .flat_map(|entry| entry.files.iter().map(|file| (entry.task, file)))
        .collect();
    if files.is_empty() && exit == Exit::Partial {
        return Err(Failure::internal(format!(
            "the files of {} are currently unavailable",
            job.name
        ))
        .with_reason(prism_types::Reason::Lost, "")
        .next("prismctl node ls"));
    }
    if files.is_empty() && job.counts.failed == 0 {
        if no_files == NoFiles::IsAllowed && all.iter().all(|it| it.missing.is_empty()) {
            out.note(&format!("the output directories of {} are empty", job.name));
            return Ok(exit);
        }
        return Err(not_found("no matching output files"));
    }
    if files.is_empty() {
        return Err(not_found(
            "no matching output files; to keep the files of failed tasks, set `outputs: {paths: […], on_failure: true}`",
        ));
    }
    let Some(dir) = &args.dir else {
        return show(&files, out).map(|()| exit);
    };
    fetch_all(server, (&job, task), &files, dir, out)
        .await
        .map(|()| exit)
}

/// Reports the first few tasks whose outputs are incomplete.
fn note_problems(all: &[TaskFiles], out: &CliOutput) {
    let problem_of = |entry: &TaskFiles| {
        entry
            .problem
            .clone()
            .or_else(|| Some(format!("the task did not write {}", entry.missing.first()?)))
    };
    for (task, why) in all
        .iter()
        .filter_map(|entry| Some((entry.task, problem_of(entry)?)))
        .take(5)
    {
        out.note(&format!("outputs of task {task}: {why}"));
    }
}

fn show(files: &[(u32, &OutputFile)], out: &CliOutput) -> Result<(), Failure> {
    let mut table = Table::new([
        ("task", Column::Right),
        ("size", Column::Right),
        ("path", Column::Whole),
    ]);
    files.iter().for_each(|(task, file)| {
        table.row([task.to_string(), human::size(file.size), file.path.clone()])
    });
    let items = files.iter().map(|(task, file)| serde_json::json!({"task": task, "path": file.path, "size": file.size, "sha256": file.sha256}));
    out.doc(
        &serde_json::json!({"items": Vec::from_iter(items), "next": null}),
        || table,
    )
}

async fn fetch_all(
    server: &Server,
    (job, task): (&JobView, Option<u32>),
    files: &[(u32, &OutputFile)],
    dir: &Path,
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
        fetch(
            server,
            file_request(&id, *index, file),
            file,
            &task_dir,
            |received| progress.report("fetching", done + received, total),
        )
        .await?;
        done += file.size;
        downloaded.insert(task_dir.join(&file.path));
    }
    let mut existing = ignore::WalkBuilder::new(dir)
        .standard_filters(false)
        .build()
        .flatten()
        .map(ignore::DirEntry::into_path);
    if dir.join(MARKER_FILE).exists()
        && let Some(old) = existing.find(|path| path.is_file() && !downloaded.contains(path))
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

/// Downloads to a partial file and renames it once its digest is verified. An interrupted download
/// resumes from that file.
async fn fetch(
    server: &Server,
    mut request: ApiRequest<()>,
    file: &OutputFile,
    task_dir: &Path,
    mut on_progress: impl FnMut(u64),
) -> Result<(), Failure> {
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
        return Ok(());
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
    fs::rename(partial, &path).map_err(failed)
}

/// After `prismctl run`, downloads the outputs of the best beam, or of all tasks, into a directory for that run.
pub async fn download_run_outputs(
    server: &Server,
    spec: &prism_spec::JobSpec,
    id: &str,
    exit: Exit,
    no_files: NoFiles,
    out: &CliOutput,
) -> CliResult {
    let incomplete = if exit == Exit::Ok {
        Exit::Partial
    } else {
        exit
    };
    let (dir, best) = (
        format!("prism-outputs/{}-{id}", spec.name),
        spec.sweep().is_some_and(|sweep| sweep.objective.is_some()),
    );
    // Include the beam in the directory name, because extending the sweep can change the best one.
    let sweep = match best {
        true => server
            .call(routes::SweepGet.at(id).query("summary", true))
            .await
            .ok(),
        false => None,
    };
    let beam = sweep.and_then(|sweep| Some(sweep.best?.index));
    let dir = beam.map_or(dir.clone(), |beam| format!("{dir}.{beam}"));
    if best && spec.sweep().is_some_and(|sweep| sweep.aggregate.is_some()) {
        let dir = Some(format!("prism-outputs/{}-{id}.aggregate", spec.name).into());
        let aggregate_args = FilesArgs {
            job: id.to_owned(),
            dir,
            task: Some("aggregate".to_owned()),
            best: false,
        };
        // The aggregate step may have no outputs.
        if let Err(e) = run(&aggregate_args, server, out).await
            && e.reason() != Some(prism_types::Reason::NotFound)
        {
            if e.reason().is_none() {
                return Err(e.with_exit(incomplete));
            }
            out.note(e.message());
        }
    }
    let args = FilesArgs {
        job: id.to_owned(),
        dir: Some(dir.into()),
        task: None,
        best,
    };
    match deliver(&args, no_files, server, out).await {
        Ok(Exit::Ok) => return Ok(exit),
        Ok(_) => {}
        // The server did not refuse, so repeating the run can still fetch the files.
        Err(e) if e.reason().is_none() => return Err(e.with_exit(incomplete)),
        Err(e) => out.note(e.message()),
    }
    Ok(incomplete)
}
