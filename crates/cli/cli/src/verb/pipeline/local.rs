//! Serves the commands that refer to pipelines which ran without a server.

use prism_api::{WorkType, routes};
use prism_local_runs::backend;
use prism_local_runs::directory::RunDir;
use prism_types::{PipelineId, Reason};
use serde_json::{Value, json};

use super::{PipelineCommand, PipelineListArgs, REMOVAL_WORDING, show};
use crate::bulk;
use crate::cli::Command;
use crate::exit::{CliResult, Exit, Failure};
use crate::listing::{print_or_watch, rendered};
use crate::output::{CliOutput, Table};
use crate::server::Server;
use crate::settings::{Globals, Target};
use crate::verb::run::{RunAccess, has_run, with_run_dir};

/// The saved views of all local runs, newest first. An interrupted run is marked as `paused`.
pub fn all() -> Vec<Value> {
    let mut all = Vec::new();
    for run_dir in RunDir::of_namespace().filter(RunDir::is_pipeline) {
        let is_interrupted = run_dir.is_unfinished() && !run_dir.is_running();
        for mut run in run_dir.pipeline_runs() {
            if is_interrupted && run["finished"].is_null() {
                run["paused"] = Value::Bool(true);
            }
            all.push(run);
        }
    }
    all.sort_by(|a, b| b["id"].as_str().cmp(&a["id"].as_str()));
    all
}

/// The name and directory of the local run that a command refers to. As on a server, a job
/// overrides a pipeline of the same name.
fn subject(command: &Command) -> Option<(String, RunDir)> {
    let (name, is_only_kind) = match command {
        Command::Pipeline(command) => (command.about().0?, true),
        Command::Explain(args) => args.pipeline(),
        Command::Work(command) => command.pipeline()?,
        _ => return None,
    };
    let name = name.split('/').next()?;
    let run_dir = RunDir::of_pipeline(name).filter(|_| !backend::is_remote_only())?;
    (is_only_kind || !has_run(name, RunAccess::Read)).then(|| (name.to_owned(), run_dir))
}

/// Whether [`run`] can serve the command.
pub fn has_subject(command: &Command) -> bool {
    match command {
        Command::Pipeline(PipelineCommand::Ls(_)) => {
            !backend::is_remote_only() && !all().is_empty()
        }
        _ => subject(command).is_some(),
    }
}

/// Whether a command refers to a local run even though a server is configured.
///
/// # Errors
/// Fails if the command would cancel a name that is active both here and on the server.
pub fn overrides_server(
    command: &Command,
    target: &Target,
    globals: &Globals,
    out: &CliOutput,
) -> Result<bool, Failure> {
    let Some((name, run_dir)) = subject(command) else {
        return Ok(false);
    };
    if name.parse::<PipelineId>().is_ok() {
        return Ok(true);
    }
    let cancels = matches!(command, Command::Pipeline(PipelineCommand::Cancel { .. }));
    if !cancels || !run_dir.is_unfinished() || crate::verb::run::is_stopped_dev(target) {
        return Ok(false);
    }
    let remote = crate::runtime()?.block_on(async {
        let server = Server::new(target, globals.request_timeout(), out)?;
        server.call(routes::PipelineGet.at(&name)).await
    });
    let local = run_dir.job().unwrap_or_default().0;
    match remote {
        Ok(remote) if !remote.status.is_final() => {
            let why = format!("{name} runs both locally and on the server; nothing was changed");
            let next = format!("use an ID: {local} (local) or {} (server)", remote.id);
            Err(Failure::internal(why)
                .with_reason(Reason::Conflict, "")
                .next(next))
        }
        Err(e) if e.reason() != Some(Reason::NotFound) => {
            Err(e.append(&format!("for the local run, use its ID {local}")))
        }
        _ => Ok(true),
    }
}

/// Whether a command failed on a server before it changed anything, because its subject is not there.
pub fn is_unknown_name(failure: &Failure) -> bool {
    failure.reason() == Some(Reason::NotFound) && !failure.is_after_change()
}

fn not_found(name: &str) -> Failure {
    Failure::internal(format!("there is no pipeline {name} among the local runs"))
        .with_reason(Reason::NotFound, "")
        .next("prismctl pipeline ls")
}

/// Runs a command for which [`has_subject`] is true.
///
/// # Errors
/// Fails if the run cannot be read, or the command fails.
pub async fn run(command: Command, out: &CliOutput) -> CliResult {
    let access = match &command {
        Command::Pipeline(PipelineCommand::Ls(args)) => return list(args, out).await,
        Command::Pipeline(PipelineCommand::Rm(args)) => {
            let remove_one = async |name: &str| remove(name, out).await.map(drop);
            bulk::for_each_name(&args.unique_names(), REMOVAL_WORDING, out, remove_one).await?;
            return Ok(Exit::Ok);
        }
        Command::Pipeline(PipelineCommand::Cancel { .. }) => RunAccess::Cancel,
        Command::Pipeline(PipelineCommand::Wait { .. }) => RunAccess::Read,
        Command::Work(command) if command.waits() => RunAccess::Read,
        _ => RunAccess::Peek,
    };
    let (name, run_dir) = subject(&command).ok_or_else(|| not_found("with that name"))?;
    let command = match command {
        Command::Work(command) => Command::Work(command.limited_to(WorkType::Pipeline)),
        Command::Explain(args) => Command::Explain(args.limited_to_pipelines()),
        command => command,
    };
    let execute = async |server: &Server| crate::execute(command, server, out).await;
    with_run_dir(&run_dir, &name, access, out, execute).await
}

async fn remove(name: &str, out: &CliOutput) -> CliResult {
    let run_dir = RunDir::of_pipeline(name).ok_or_else(|| not_found(name))?;
    let remove = async |server: &Server| {
        run_dir.forget(&super::remove(name, server, out).await?)?;
        Ok(Exit::Ok)
    };
    with_run_dir(&run_dir, name, RunAccess::Peek, out, remove).await
}

async fn list(args: &PipelineListArgs, out: &CliOutput) -> CliResult {
    out.note("no server is configured or reachable; showing local runs");
    let render = async || {
        let mut runs = all();
        runs.retain(|run| args.state.is_none_or(|it| run["status"] == it.as_str()));
        runs.retain(|run| args.name.as_ref().is_none_or(|it| run["name"] == **it));
        runs.truncate(args.limit as usize);
        let table = show::listing(&runs)?;
        let table = |_: Vec<Value>| Table::clone(&table);
        rendered(out, &json!({"items": runs, "next": null}), table)
    };
    print_or_watch(out, args.watch, render).await?;
    Ok(Exit::Ok)
}
