//! `pipeline submit`: start a run of a pipeline file on a server.

use std::path::PathBuf;

use clap::Args;
use prism_api::PipelineView;
use serde_json::Value;

use super::{PreparedPipeline, SubmitOptions, show};
use crate::exit::{CliResult, Exit, Failure};
use crate::missing_files::Origin;
use crate::output::{CliOutput, Format, human};
use crate::server::{Server, typed};
use crate::spec_file::SpecText;
use crate::verb::workload::wait::TimeLimit;

/// Start a run of a pipeline file.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl pipeline submit pipeline.yaml
  prismctl pipeline submit pipeline.yaml --dry-run

Prints the run's ID on standard output. With --wait, prints its stages instead.
If the same pipeline is still running, no second run is started.")]
pub struct PipelineSubmitArgs {
    /// Pipeline file (YAML, JSON or TOML; `-` for standard input)
    file: PathBuf,
    /// Wait for the run to finish; the exit code reports the outcome
    #[arg(short, long)]
    wait: bool,
    /// Upload files and build images, but only print which stages would run and why
    #[arg(long, conflicts_with_all = ["wait", "key"])]
    dry_run: bool,
    /// Run every stage, even if it is cached
    #[arg(long)]
    new: bool,
    /// Idempotency key: submitting again with the same key starts no second run
    #[arg(long, value_name = "TEXT")]
    key: Option<String>,
    /// Wait for a suitable node instead of failing if no current node can run a stage
    #[arg(long)]
    queue: bool,
}

/// Describes a run that has just been submitted.
pub fn started_note(run: &PipelineView) -> String {
    let (name, id) = (&run.name, run.id);
    let stages = human::plural(run.stages.len() as u64, "stage");
    match run.attached {
        true => format!("pipeline {name} ({id}) is already running"),
        false => format!("pipeline {name} ({id}): {stages}"),
    }
}

/// Prints the response to a dry run.
///
/// # Errors
/// Fails if the response is not a run, or the output cannot be written.
pub fn print_plan(response: &Value, out: &CliOutput) -> CliResult {
    out.print(&show::stages(response, out)?)?;
    out.note("this was a dry run; no stage was started");
    Ok(Exit::Ok)
}

pub(super) async fn run(args: PipelineSubmitArgs, server: &Server, out: &CliOutput) -> CliResult {
    let text = SpecText::read(&args.file)?;
    let pipeline = PreparedPipeline::read(&text, |stage, out| crate::lints::check(stage, out), out);
    let mut pipeline = pipeline.map_err(|e: Failure| match text.is_pipeline() {
        true => e,
        false => e.or_next(crate::spec_file::command_for(&text.name, &text.bytes)),
    })?;
    pipeline.apply_namespace(server.target().namespace.as_ref());
    let options = SubmitOptions {
        dry_run: args.dry_run,
        ignore_cache: args.new,
        queue: args.queue,
        key: args.key,
    };
    let response = pipeline.submit(options, server, out).await?;
    if args.dry_run {
        return print_plan(&response, out);
    }
    let run: PipelineView = typed(&response)?;
    let (id, started) = (run.id, started_note(&run));
    if args.wait {
        out.note(&started);
        let origin = Origin::new(Some(&args.file), true);
        let waited = super::wait_for(response, &origin, TimeLimit::start(None), server, out).await;
        // Any error must say that the run exists, so that nobody submits it twice.
        return waited.map_err(|e| e.after_change().append(&format!("run {id} is submitted")));
    }
    match out.format {
        Format::Table => out.print(&format!("{id}\n"))?,
        _ => out.print(&show::stages(&response, out)?)?,
    }
    out.note(&format!(
        "{started}; wait for it with `prismctl pipeline wait {id}`"
    ));
    Ok(Exit::Ok)
}
