//! `job files` and `sweep files`: list or download the output files of tasks.

use std::path::PathBuf;

use prism_api::{ApiRequest, OutputFile, TaskFiles, routes};

use super::download::{ExistingFiles, fetch_all};
use crate::exit::{CliResult, Exit, Failure};
use crate::output::{CliOutput, Column, Table, human};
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
    deliver(args, NoFiles::Fails, ExistingFiles::Replace, server, out).await
}

async fn deliver(
    args: &FilesArgs,
    no_files: NoFiles,
    existing: ExistingFiles,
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
    fetch_all(server, (&job, task), &files, (dir, existing), out)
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
        if let Err(e) = deliver(
            &aggregate_args,
            NoFiles::Fails,
            ExistingFiles::Keep,
            server,
            out,
        )
        .await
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
    match deliver(&args, no_files, ExistingFiles::Keep, server, out).await {
        Ok(Exit::Ok) => return Ok(exit),
        Ok(_) => {}
        // The server did not refuse, so repeating the run can still fetch the files.
        Err(e) if e.reason().is_none() => return Err(e.with_exit(incomplete)),
        Err(e) => out.note(e.message()),
    }
    Ok(incomplete)
}
