//! `workload`: subcommand definitions.

mod apply;
mod lines;
mod logs;
mod remove;
mod rollout;
mod show;
mod wait;

use clap::Subcommand;
use prism_api::Op;
use prism_client::RawRequest;
use prism_types::Millis;

use crate::bulk;
use crate::exit::{CliResult, Exit};
use crate::listing::{self, ListArgs, WatchArgs};
use crate::output::CliOutput;
use crate::server::Server;
use wait::WaitArgs;

/// Deploy and manage long-running services.
#[derive(Subcommand, Debug)]
#[command(after_help = "\
Examples:
  prismctl workload apply web.yaml
  prismctl workload get web --watch
  prismctl workload logs web --follow
  prismctl workload rm web

A workload is a program that the cluster keeps running. Each copy of it is an
instance.")]
pub enum WorkloadCommand {
    /// Create or update a workload and wait until it is ready
    Apply(apply::ApplyArgs),
    /// List workloads, newest first
    Ls {
        #[command(flatten)]
        list: ListArgs,
        /// Filter by the name or ID of the creating token
        #[arg(long, value_name = "TOKEN")]
        owner: Option<String>,
    },
    /// Show a workload and its instances
    Get {
        /// Workload name or ID
        workload: String,
        #[command(flatten)]
        watch: WatchArgs,
    },
    /// Print the output of a workload's instances
    Logs(logs::LogsArgs),
    /// Stop workloads and delete their instances and logs
    Rm {
        /// Workload names or full IDs
        #[arg(required = true)]
        workloads: Vec<String>,
        #[command(flatten)]
        wait: WaitArgs,
    },
}

impl WorkloadCommand {
    /// Applies an explicit `--timeout` to the wait as well, unless `--time-limit` is set.
    pub fn limit(&mut self, limit: Millis) {
        if let Self::Apply(apply::ApplyArgs { wait, .. }) | Self::Rm { wait, .. } = self {
            wait.time_limit.get_or_insert(limit);
        }
    }

    /// The workload that the command names, and whether the command changes anything.
    pub fn about(&self) -> (Option<String>, bool) {
        match self {
            Self::Apply(_) => (None, true),
            Self::Ls { .. } => (None, false),
            Self::Get { workload, .. } => (Some(workload.clone()), false),
            Self::Logs(args) => (Some(args.workload.clone()), false),
            Self::Rm { workloads, .. } => (workloads.first().cloned(), true),
        }
    }
}

/// Runs the subcommand.
///
/// # Errors
/// If a request or a rollout fails, or the output cannot be written.
pub async fn run(command: WorkloadCommand, server: &Server, out: &CliOutput) -> CliResult {
    match command {
        WorkloadCommand::Apply(args) => apply::run(&args, server, out).await?,
        WorkloadCommand::Ls { list, owner } => {
            let ask = list
                .narrow(RawRequest::new(Op::WorkloadList))
                .maybe("owner", owner);
            listing::show(server, out, ask, list.limit, list.watch, show::listing).await?;
        }
        WorkloadCommand::Get { workload, watch } => {
            let render = async || {
                let answer = server
                    .ask(RawRequest::new(Op::WorkloadGet).at(&workload))
                    .await?;
                show::details(&answer, out)
            };
            listing::repeat(out, watch, render).await?;
        }
        WorkloadCommand::Logs(args) => return logs::run(&args, server, out).await,
        WorkloadCommand::Rm { workloads, wait } => {
            let one = async |name: &str| remove::run(name, wait, server, out).await;
            bulk::each(&workloads, ("removed", "prismctl workload ls"), out, one).await?;
        }
    }
    Ok(Exit::Ok)
}
