//! `sweep`: submit and manage parameter sweeps. A beam is one trial of a sweep.

mod beams;
mod compare;
pub mod report;
mod report_charts;
mod seeds;
mod show;
mod warnings;

use std::path::{Path, PathBuf};

use beams::BeamTableArgs;
use clap::{Args, Subcommand};
pub use compare::compare;
use prism_api::{ApiRequest, SweepView, Untyped, routes};
use prism_spec::Submission;
use prism_types::{FailureCause, JobId};
pub use show::{exit_status, listing, print_sweep};
pub use warnings::all as doubts;

use super::job::{self, FilterArgs};
use crate::exit::{CliResult, Exit, Failure};
use crate::listing::{ListArgs, show};
use crate::output::{CliOutput, human};
use crate::server::{Server, typed};
use crate::spec_file;

/// Submit and manage parameter sweeps.
#[derive(Subcommand, Debug)]
#[command(after_help = "\
Examples:
  prismctl sweep run examples/digits/sweep.yaml
  prismctl sweep ls
  prismctl sweep get digits-learning-rate -o json
  prismctl sweep get digits-learning-rate --sort lr --columns lr,accuracy
  prismctl sweep extend digits-learning-rate --points 12
  prismctl sweep finish digits-learning-rate

A beam is one trial of a sweep.
Without a server, `prismctl run FILE` runs a sweep on this machine.")]
pub enum SweepCommand {
    /// Submit a sweep file, wait for it, and print its result
    Run(SweepRunArgs),
    /// List sweeps, newest first
    Ls {
        #[command(flatten)]
        list: ListArgs,
        #[command(flatten)]
        which: FilterArgs,
    },
    /// Show a sweep and all its beams (trials)
    Get {
        /// Sweep ID or name
        sweep: String,
        #[command(flatten)]
        shown: BeamTableArgs,
    },
    /// List or download the output files of beams
    Files(job::files::FilesArgs),
    /// Write a self-contained HTML report with results, plots and output images
    Report {
        /// Sweep ID or name
        sweep: String,
        /// Output file [default: NAME.html]
        file: Option<PathBuf>,
    },
    /// Compare the best results and run times of sweeps
    Compare {
        /// Sweep IDs or names
        #[arg(num_args = 2.., required = true, value_name = "SWEEP")]
        sweeps: Vec<String>,
    },
    /// Add points to a sweep, run them and print the combined result
    Extend {
        /// Sweep ID or name
        sweep: String,
        /// Sweep file with additional values or points
        #[arg(required_unless_present = "points", conflicts_with = "points")]
        file: Option<PathBuf>,
        /// Number of points to add using the sweep's search method
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000))]
        points: Option<u32>,
        /// Print the sweep ID and return without waiting
        #[arg(short, long)]
        detach: bool,
    },
    /// Stop all beams now, keep their latest metrics and run the aggregate step
    Finish {
        /// Sweep ID or name
        sweep: String,
    },
    /// Cancel a sweep; completed beams keep their results
    Cancel {
        /// Sweep ID or name
        sweep: String,
    },
    /// Change the concurrency, time limit or priority of an active sweep
    Update(job::UpdateArgs),
    /// Stop starting beams; running beams continue
    Pause {
        /// Sweep ID or name
        sweep: String,
    },
    /// Resume a paused sweep
    Resume {
        /// Sweep ID or name
        sweep: String,
    },
    /// Remove finished sweeps with their results and output
    Rm(job::RemoveArgs),
}

impl SweepCommand {
    /// Returns the sweep that the subcommand targets, if any, and whether the subcommand modifies state.
    pub fn about(&self) -> (Option<String>, bool) {
        match self {
            Self::Run(_) => (None, true),
            Self::Rm(args) => (args.names.first().cloned(), args.names.len() == 1),
            Self::Ls { .. } | Self::Compare { .. } => (None, false),
            Self::Files(args) => (Some(args.job.clone()), false),
            Self::Get { sweep, .. } | Self::Report { sweep, .. } => (Some(sweep.clone()), false),
            Self::Update(args) => (Some(args.job.clone()), true),
            Self::Extend { sweep, .. }
            | Self::Finish { sweep }
            | Self::Cancel { sweep }
            | Self::Pause { sweep }
            | Self::Resume { sweep } => (Some(sweep.clone()), true),
        }
    }
}

/// Submit a sweep file, wait for it, and print its result.
#[derive(Args, Debug)]
#[command(mut_arg("verify", |arg| arg.hide(true)))]
pub struct SweepRunArgs {
    /// Sweep file in YAML, JSON or TOML; `-` is standard input
    file: PathBuf,
    /// Print the sweep ID and return without waiting
    #[arg(short, long)]
    detach: bool,
    /// Wait for a suitable node instead of failing if no current node can run the work
    #[arg(long)]
    queue: bool,
    #[command(flatten)]
    models: crate::model_args::ModelArgs,
    #[command(flatten)]
    offload: crate::offload_args::OffloadArgs,
}

/// Runs a `sweep` subcommand.
pub async fn run(command: SweepCommand, server: &Server, out: &CliOutput) -> CliResult {
    match command {
        SweepCommand::Run(args) => return submit(&args, server, out).await,
        SweepCommand::Ls { list, which } => {
            let request = which.apply_filters(list.apply_filters(routes::SweepList));
            show(server, out, request, list.limit, list.watch, listing).await?;
        }
        SweepCommand::Get { sweep, shown } => {
            let response = server.request(routes::SweepGet.at(sweep)).await?;
            show::show_as(&response, &shown, out)?;
        }
        SweepCommand::Files(args) => return job::files::run(&args, server, out).await,
        SweepCommand::Report { sweep, file } => {
            return report::run(&sweep, file, server, out).await;
        }
        SweepCommand::Finish { sweep } => {
            let sweep = server.call(routes::SweepFinish.at(sweep)).await?;
            return wait_and_print(sweep.id, false, server, out).await;
        }
        SweepCommand::Compare { sweeps } => return compare(&sweeps, Some(server), out).await,
        SweepCommand::Extend {
            sweep,
            file,
            points,
            detach,
        } => {
            let request = routes::SweepExtend.at(sweep).maybe("points", points);
            let sweep = match file {
                Some(file) => {
                    extend_with_file(request, &read_sweep_file(&file, server, out)?, server).await?
                }
                None => server.call(request).await?,
            };
            out.note(&extension_summary(&sweep));
            if points.is_some() {
                out.note("the new points use the originally submitted script and files");
            }
            super::run::note_unseen(sweep.id, &sweep.labels, !server.is_embedded);
            let exit = wait_and_print(sweep.id, detach, server, out).await?;
            if !detach && exit != Exit::Interrupted {
                super::run::note_unseen(sweep.id, &sweep.labels, false);
            }
            return Ok(exit);
        }
        SweepCommand::Rm(args) => job::remove(&args, routes::SweepRemove, server, out).await?,
        SweepCommand::Cancel { sweep } => {
            send_and_print(routes::SweepCancel, sweep, server, out).await?
        }
        SweepCommand::Update(args) => {
            send_and_print(
                args.apply(routes::SweepUpdate),
                args.job.clone(),
                server,
                out,
            )
            .await?;
            args.note_effects(server, out).await;
        }
        SweepCommand::Pause { sweep } => {
            send_and_print(routes::SweepPause, sweep, server, out).await?
        }
        SweepCommand::Resume { sweep } => {
            send_and_print(routes::SweepResume, sweep, server, out).await?
        }
    }
    Ok(Exit::Ok)
}

/// Applies an action to a sweep and prints the sweep.
async fn send_and_print(
    route: ApiRequest<(), SweepView>,
    sweep: String,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let response = server.request(route.at(sweep)).await?;
    print_sweep(&response, out)?;
    Ok(())
}

/// The note to print for a sweep that was just extended.
pub fn extension_summary(sweep: &SweepView) -> String {
    let kept = sweep
        .completed
        .iter()
        .filter(|beam| beam.status != prism_api::BeamStatus::Cancelled);
    let (kept, new) = (kept.count() as u64, sweep.pending.len() as u64);
    let (kept, new) = (human::plural(kept, "beam"), human::count(new));
    format!(
        "extending sweep {} ({}): {kept} kept, {new} to run",
        sweep.name, sweep.id
    )
}

async fn extend_with_file(
    request: ApiRequest<Untyped, SweepView>,
    file: &prism_spec::Submission,
    server: &Server,
) -> Result<SweepView, Failure> {
    let response = server
        .call(request.spec(&crate::project::upload::body(server, file).await?))
        .await;
    response.inspect_err(|e| {
        crate::project::version::note_newest(file, e.has_cause(FailureCause::ProjectChanged))
    })
}

fn read_sweep_file(file: &Path, server: &Server, out: &CliOutput) -> Result<Submission, Failure> {
    let mut submission = spec_file::submission(file)?;
    if submission.spec.sweep().is_none() {
        return Err(
            Failure::usage(format!("{} defines a job, not a sweep", file.display()))
                .next(format!("prismctl job submit {}", file.display())),
        );
    }
    spec_file::apply_namespace(&mut submission, server.target().namespace.as_ref());
    if server.is_embedded {
        crate::offload_args::make_local(&mut submission.spec, out)?;
        super::run::resolve_after(&mut submission.spec)?;
    }
    Ok(submission)
}

async fn submit(args: &SweepRunArgs, server: &Server, out: &CliOutput) -> CliResult {
    let mut submission = read_sweep_file(&args.file, server, out)?;
    args.offload.apply(&mut submission.spec)?;
    args.models.apply_to_job(&mut submission.spec)?;
    crate::lints::warnings(&submission)
        .iter()
        .for_each(|warning| out.note(warning));
    let response = job::send(server, &submission, None, args.queue).await?;
    if submission.schedule.is_some() {
        return super::schedule::report(&response, out);
    }
    let sweep: SweepView = typed(&response)?;
    if !args.detach {
        out.note(&format!("submitted sweep {}", sweep.id));
    }
    sweep.message.iter().for_each(|message| out.note(message));
    job::warn_unschedulable(&sweep.id.to_string(), server, out).await;
    wait_and_print(sweep.id, args.detach, server, out).await
}

/// Waits for a sweep and prints it. With `detach`, only prints its ID.
async fn wait_and_print(id: JobId, detach: bool, server: &Server, out: &CliOutput) -> CliResult {
    let id = id.to_string();
    if detach {
        out.print(&format!("{id}\n"))?;
        return Ok(Exit::Ok);
    }
    if server.is_embedded {
        super::run::uncordon_nodes(server).await?;
    }
    let mut follower = job::JobFollower::new(out);
    let finished = job::interruptible(follower.until_finished(server, &id, job::POLL_MIN)).await?;
    drop(follower);
    if finished.is_none() {
        if !server.is_embedded {
            out.note(&format!("no longer waiting; the sweep continues: prismctl job wait {id}, then prismctl sweep get {id}"));
        }
        return Ok(Exit::Interrupted);
    }
    let (sweep, response) = server.fetch(routes::SweepGet.at(id)).await?;
    print_sweep(&response, out)?;
    if sweep.counts.failed > 0 && server.is_embedded {
        out.note("to retry only the failures, use `prismctl run` with the sweep file");
    } else if sweep.counts.failed > 0 {
        out.note(&format!(
            "retry only the failures: prismctl job retry {}",
            sweep.id
        ));
    }
    Ok(exit_status(&sweep))
}
