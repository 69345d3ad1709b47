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

/// In a folder that was made for fetched files, which is then no part of a project.
pub const MARK: &str = ".prism-outputs";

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

/// Those of all tasks that are over, or of one.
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

/// The question for one file.
pub fn ask(id: &str, task: u32, file: &OutputFile) -> ApiRequest<()> {
    routes::JobFile
        .at(id)
        .query("task", task)
        .query("path", &file.path)
}

/// Does it.
///
/// # Errors
/// What the server or the disk says; and when there are none.
pub async fn run(args: &FilesArgs, server: &Server, out: &CliOutput) -> CliResult {
    let job = server.call(routes::JobGet.at(&args.job)).await?;
    let (id, mut task, mut exit) = (job.id.to_string(), None, Exit::Ok);
    if let Some(text) = &args.task {
        task = Some(super::logs::index_of(server, &id, text).await?);
    }
    let absent = |what: &str| {
        Failure::internal(format!("{} has {what}", job.name))
            .with_reason(prism_types::Reason::NotFound, "")
            .next(format!("prismctl job results {id}"))
    };
    if args.best {
        let sweep = server
            .call(routes::SweepGet.at(&id).query("summary", true))
            .await?;
        task = Some(sweep.best.ok_or_else(|| absent("no best beam"))?.index);
    }
    if !job.status.is_final() {
        out.note(&format!(
            "{} has not finished; only files of finished tasks are included",
            job.name
        ));
    }
    let all = list(server, &id, task).await?;
    let lacks = |of: &TaskFiles| {
        of.problem
            .clone()
            .or_else(|| Some(format!("the task did not write {}", of.missing.first()?)))
    };
    for (task, why) in all
        .iter()
        .filter_map(|of| Some((of.task, lacks(of)?)))
        .take(5)
    {
        out.note(&format!("outputs of task {task}: {why}"));
    }
    if all.iter().any(|of| of.problem.is_some()) {
        exit = Exit::Partial;
    }
    let files: Vec<(u32, &OutputFile)> = all
        .iter()
        .flat_map(|of| of.files.iter().map(|file| (of.task, file)))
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
        return Err(absent("no matching output files"));
    }
    if files.is_empty() {
        return Err(absent(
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
            .and_then(|()| fs::write(dir.join(MARK), ""))
            .map_err(unwritten(dir))?;
    }
    let mut own = std::collections::BTreeSet::from([dir.join(MARK)]);
    let (mut done, total, mut progress) = (
        0,
        files.iter().map(|(_, file)| file.size).sum(),
        Progress::new(),
    );
    for (of, file) in files {
        let top = if task.is_some() || job.counts.total == 1 {
            dir.to_owned()
        } else {
            dir.join(of.to_string())
        };
        fetch(server, ask(&id, *of, file), file, &top, |has| {
            progress.tell("fetching", done + has, total)
        })
        .await?;
        done += file.size;
        own.insert(top.join(&file.path));
    }
    let mut there = ignore::WalkBuilder::new(dir)
        .standard_filters(false)
        .build()
        .flatten()
        .map(ignore::DirEntry::into_path);
    if dir.join(MARK).exists()
        && let Some(old) = there.find(|path| path.is_file() && !own.contains(path))
    {
        out.note(&format!(
            "the directory also contains files that are not from this download, such as {}",
            old.display()
        ));
    }
    let whose = task.map_or(String::new(), |task| format!(" of task {task}"));
    out.note(&format!(
        "{}{whose} ({}) in {}",
        human::plural(files.len() as u64, "file"),
        human::size(total),
        dir.display()
    ));
    Ok(())
}

fn unwritten(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |e| {
        Failure::failed(
            prism_types::Fault::Output,
            format!("cannot write {}: {e}", path.display()),
        )
    }
}

/// It has its name only when it is whole and checked; what has come stays for the next try.
async fn fetch(
    server: &Server,
    mut ask: ApiRequest<()>,
    file: &OutputFile,
    top: &Path,
    mut tell: impl FnMut(u64),
) -> Result<(), Failure> {
    let (path, is_right) = (top.join(&file.path), |path: &Path| {
        File::open(path)
            .and_then(sha256_of)
            .is_ok_and(|(found, _)| found == file.sha256)
    });
    let failed = unwritten(&path);
    if !prism_spec::is_beneath(&file.path) || !prism_spec::is_digest(&file.sha256) {
        return Err(failed(io::ErrorKind::InvalidFilename.into()));
    }
    if is_right(&path) {
        return Ok(());
    }
    let partial = path.with_file_name(format!(".{}.part", file.sha256));
    fs::create_dir_all(path.parent().unwrap_or(top)).map_err(&failed)?;
    let mut to = File::options()
        .append(true)
        .create(true)
        .mode(if file.executable { 0o777 } else { 0o666 })
        .open(&partial)
        .map_err(&failed)?;
    let mut has = to.metadata().map_err(&failed)?.len();
    if has < file.size {
        if has > 0 {
            ask = ask.header("range", format!("bytes={has}-"));
        }
        let mut from = server.client().stream(ask).await?;
        while let Some(data) = from.next().await? {
            to.write_all(&data).map_err(&failed)?;
            has += data.len() as u64;
            tell(has);
        }
    }
    if !is_right(&partial) {
        fs::remove_file(partial).map_err(&failed)?;
        return Err(failed(io::Error::other(
            "the downloaded file's digest does not match the task's output",
        )));
    }
    fs::rename(partial, &path).map_err(failed)
}

/// At the end of `run`: those of the best beam, or all, into a folder of that run's own.
pub async fn of_run(
    server: &Server,
    spec: &prism_spec::JobSpec,
    id: &str,
    exit: Exit,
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
    // The best may be another once the sweep is extended.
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
        let own = FilesArgs {
            job: id.to_owned(),
            dir,
            task: Some("aggregate".to_owned()),
            best: false,
        };
        // It need not write any.
        if let Err(e) = run(&own, server, out).await
            && e.reason() != Some(prism_types::Reason::NotFound)
        {
            if e.reason().is_none() {
                return Err(e.with_exit(incomplete));
            }
            out.note(e.message());
        }
    }
    match run(
        &FilesArgs {
            job: id.to_owned(),
            dir: Some(dir.into()),
            task: None,
            best,
        },
        server,
        out,
    )
    .await
    {
        Ok(Exit::Ok) => return Ok(exit),
        Ok(_) => {}
        // The server did not refuse, so repeating the run can still fetch the files.
        Err(e) if e.reason().is_none() => return Err(e.with_exit(incomplete)),
        Err(e) => out.note(e.message()),
    }
    Ok(incomplete)
}
