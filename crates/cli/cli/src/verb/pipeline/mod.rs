//! `pipeline`: submit and manage the runs of pipelines, which are files with several stages.

mod file;
#[cfg(test)]
mod fixtures;
pub mod local;
pub mod outcome;
pub mod progress;
pub mod show;
mod submit;

use clap::Subcommand;
use prism_api::{PipelineView, routes};
use prism_types::{JobState, Millis, Reason, StageState, parse_duration};
use serde_json::Value;

use crate::bulk;
use crate::exit::{CliResult, Exit, Failure};
use crate::listing::{self, WatchArgs};
use crate::missing_files::Origin;
use crate::output::{CliOutput, Format, Table};
use crate::server::{Server, typed};
use crate::verb::job::{self, RemoveArgs, interruptible};
use crate::verb::workload::wait::TimeLimit;
pub use file::{PreparedPipeline, SubmitOptions, without_repeated_notes};
pub use submit::{print_plan, started_note};

const REMOVAL_WORDING: (&str, &str) = ("removed", "prismctl pipeline ls");

/// Run several jobs and sweeps as the stages of one file.
#[derive(Subcommand, Debug)]
#[command(after_help = "\
Examples:
  prismctl run pipeline.yaml
  prismctl pipeline submit pipeline.yaml --wait
  prismctl pipeline get digits
  prismctl pipeline logs digits/train --task 3

Each submission is a run. Refer to a run by its ID, or to the newest by the
pipeline's name. Each stage is an ordinary job with the stage's name, so
`prismctl job results` and `prismctl job files` read it.")]
pub enum PipelineCommand {
    /// Start a run of a pipeline file
    Submit(submit::PipelineSubmitArgs),
    /// List runs, newest first
    Ls(PipelineListArgs),
    /// Show a run, and why each stage ran or was cached
    Get {
        /// Run ID or pipeline name
        pipeline: String,
        #[command(flatten)]
        watch: WatchArgs,
    },
    /// Wait for a run to finish, showing each stage; the exit code reports the outcome
    Wait {
        /// Run ID or pipeline name
        pipeline: String,
        /// Stop waiting after this time, such as 10m, and exit with status 124
        #[arg(long, value_name = "TIME", value_parser = parse_duration)]
        time_limit: Option<Millis>,
    },
    /// Cancel a run and its jobs; completed tasks stay cached
    Cancel {
        /// Run ID or pipeline name
        pipeline: String,
    },
    /// Remove finished runs; their jobs remain, but leave the cache
    Rm(RemoveArgs),
}

/// The flags of `pipeline ls`.
#[derive(clap::Args, Debug)]
pub struct PipelineListArgs {
    /// Maximum number of items to show
    #[arg(long, default_value_t = 100, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    limit: u32,
    /// Filter by state
    #[arg(long, value_parser = job::state)]
    state: Option<JobState>,
    /// Filter by name
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    watch: WatchArgs,
}

impl PipelineCommand {
    /// The first run that the command names, and whether the command changes anything.
    pub fn about(&self) -> (Option<String>, bool) {
        match self {
            Self::Submit(_) => (None, true),
            Self::Ls(_) => (None, false),
            Self::Get { pipeline, .. } | Self::Wait { pipeline, .. } => {
                (Some(pipeline.clone()), false)
            }
            Self::Cancel { pipeline } => (Some(pipeline.clone()), true),
            Self::Rm(args) => (args.names.first().cloned(), args.names.len() == 1),
        }
    }

    /// Uses an explicit `--timeout` as the limit of `wait`.
    pub fn limit(&mut self, limit: Millis) {
        if let Self::Wait { time_limit, .. } = self {
            time_limit.get_or_insert(limit);
        }
    }
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if a request fails or the output cannot be written.
pub async fn run(command: PipelineCommand, server: &Server, out: &CliOutput) -> CliResult {
    match command {
        PipelineCommand::Submit(args) => return submit::run(args, server, out).await,
        PipelineCommand::Ls(args) => {
            let request = routes::PipelineList.untyped().maybe("state", args.state);
            let request = request.maybe("name", args.name);
            listing::show_json(server, out, request, args.limit, args.watch, &show::listing)
                .await?;
        }
        PipelineCommand::Get { pipeline, watch } => {
            let render = async || {
                let response = server.request(routes::PipelineGet.at(&pipeline)).await?;
                show::details(&response, out)
            };
            listing::print_or_watch(out, watch, render).await?;
        }
        PipelineCommand::Wait {
            pipeline,
            time_limit,
        } => return wait(&pipeline, TimeLimit::start(time_limit), server, out).await,
        PipelineCommand::Cancel { pipeline } => {
            let mut response = server.request(routes::PipelineCancel.at(pipeline)).await?;
            // The node of an interrupted local run stops with this command.
            if server.is_embedded {
                response = progress::until_final(response, server).await?;
            }
            out.print(&show::details(&response, out)?)?;
        }
        PipelineCommand::Rm(args) => {
            let remove_one = async |name: &str| remove(name, server, out).await.map(drop);
            let names = args.unique_names();
            let removed = bulk::for_each_name(&names, REMOVAL_WORDING, out, remove_one).await;
            removed.map_err(|e| match server.client().has_changed() {
                true => e.after_change(),
                false => e,
            })?;
        }
    }
    Ok(Exit::Ok)
}

/// Removes a run, and returns its ID.
async fn remove(name: &str, server: &Server, out: &CliOutput) -> Result<String, Failure> {
    let (run, response) = server.fetch(routes::PipelineGet.at(name)).await?;
    let id = run.id.to_string();
    server.request(routes::PipelineRemove.at(&id)).await?;
    if out.format != Format::Table {
        out.doc(&response, Table::fields)?;
    }
    out.note(&format!("removed {} ({id}); its jobs remain", run.name));
    Ok(id)
}

/// Waits for a run, prints its stages, and returns the exit status for its outcome.
pub(crate) async fn wait(
    name: &str,
    limit: TimeLimit,
    server: &Server,
    out: &CliOutput,
) -> CliResult {
    server.client().enable_outage_wait();
    let request = server.request(routes::PipelineGet.at(name));
    let response = limit.look_up(request).await.map_err(job::outcome_unknown)?;
    wait_for(response, &Origin::unknown(), limit, server, out).await
}

async fn wait_for(
    response: Value,
    origin: &Origin,
    limit: TimeLimit,
    server: &Server,
    out: &CliOutput,
) -> CliResult {
    let id = typed::<PipelineView>(&response)?.id;
    let followed = interruptible(progress::follow(response, server, out));
    let finished = limit.run(Millis(u64::MAX), "the run continues", followed);
    let Some(response) = finished.await?? else {
        out.note(&format!(
            "no longer waiting; the run continues: prismctl pipeline wait {id}"
        ));
        return Ok(Exit::Interrupted);
    };
    let run = typed(&response)?;
    out.print(&show::stages(&response, out)?)?;
    outcome::note_failures(&run, origin, server, out).await;
    Ok(outcome::exit_status(&run))
}

/// Prints why each stage of a run ran, was cached or failed.
///
/// # Errors
/// Fails if there is no such run, or the output cannot be written.
pub async fn explain(name: &str, server: &Server, out: &CliOutput) -> CliResult {
    let (run, response) = server.fetch(routes::PipelineGet.at(name)).await?;
    out.print(&show::details(&response, out)?)?;
    for stage in run
        .stages
        .iter()
        .filter(|it| it.status == StageState::Running)
    {
        if let Some(job) = stage.job
            && let Ok(explained) = server.explain(&job.to_string()).await
        {
            let why = super::explain::one_line(explained);
            out.note(&format!("stage {}: {why}", stage.name));
        }
    }
    outcome::note_failures(&run, &Origin::unknown(), server, out).await;
    Ok(Exit::Ok)
}

/// Returns the job of `RUN/STAGE`. A run alone selects its failed stage, or else the last one that has started.
///
/// # Errors
/// Fails if there is no such run or stage, or the stage has not started.
pub async fn stage_job(name: &str, server: &Server, out: &CliOutput) -> Result<String, Failure> {
    let (pipeline, wanted) = name.split_once('/').unwrap_or((name, ""));
    let run = server.call(routes::PipelineGet.at(pipeline)).await?;
    let stages = run.stages.iter();
    let stage = match wanted {
        "" => stages.max_by_key(|it| (it.job.is_some(), it.status == StageState::Failed)),
        _ => stages.into_iter().find(|it| it.name == wanted),
    };
    let Some(stage) = stage else {
        let names = Vec::from_iter(run.stages.iter().map(|it| it.name.as_str())).join(", ");
        return Err(Failure::usage(format!(
            "pipeline {pipeline} has no stage {wanted}; use one of: {names}"
        )));
    };
    let Some(job) = stage.job else {
        let why = format!("stage {} is {} and has no job", stage.name, stage.status);
        return Err(Failure::internal(why)
            .with_reason(Reason::WrongState, "")
            .next(format!("prismctl pipeline get {pipeline}")));
    };
    if wanted.is_empty() {
        out.note(&format!(
            "showing stage {}; select another with {pipeline}/STAGE",
            stage.name
        ));
    }
    Ok(job.to_string())
}
