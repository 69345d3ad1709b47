//! `workload`: subcommand definitions.

mod apply;
mod blocked;
pub(crate) mod change;
mod console;
pub(super) mod deploy;
mod exec;
pub(super) mod failure;
pub(super) mod file;
#[cfg(test)]
pub(super) mod fixtures;
mod follow;
pub(super) mod guests;
mod history;
mod lines;
pub(super) mod listeners;
pub(crate) mod logs;
pub(super) mod network;
pub(super) mod plan;
pub(super) mod remove;
pub(super) mod rollout;
pub(crate) mod select;
pub(crate) mod set_aside;
pub(crate) mod settle;
mod show;
mod snapshot;
pub(super) mod tail;
pub(super) mod verdict;
pub(crate) mod wait;

use clap::Subcommand;
use prism_api::routes;
use prism_types::Millis;

use crate::exit::{CliResult, Exit};
use crate::impact::DataLossArgs;
use crate::listing::{self, ListArgs, WatchArgs};
use crate::output::CliOutput;
use crate::server::Server;
use change::{BulkArgs, ChangeArgs, WorkloadAction};

/// Above the number of instances or revisions that a workload can have.
const ALL_ITEMS: u32 = 1_000_000;

/// Deploy and manage long-running services.
#[derive(Subcommand, Debug)]
#[command(after_help = "\
Examples:
  prismctl workload plan web.yaml
  prismctl workload apply web.yaml
  prismctl workload get web --watch
  prismctl workload logs web --follow
  prismctl workload scale web 3
  prismctl workload rollback web
  prismctl workload rm web

A workload is a program that the cluster keeps running. Each copy of it is an
instance.")]
pub enum WorkloadCommand {
    /// Create or update a workload and wait until it is ready
    Apply(apply::ApplyArgs),
    /// Show what applying a file would change, and on which nodes
    Plan(plan::PlanArgs),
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
        #[arg(value_parser = select::workload_name)]
        workload: String,
        /// List only the instances, without the limit of 100
        #[arg(long)]
        instances: bool,
        #[command(flatten)]
        watch: WatchArgs,
    },
    /// List a workload's revisions, newest first
    History {
        /// Workload name or ID
        #[arg(value_parser = select::workload_name)]
        workload: String,
        #[command(flatten)]
        watch: WatchArgs,
    },
    /// Print the output of a workload's instances
    Logs(logs::LogsArgs),
    /// Run a command in an instance and exit with its status
    Exec(exec::WorkloadExecArgs),
    /// Attach to a VM's serial console; Ctrl-] detaches
    Console(select::InstanceArgs),
    /// Create, list, restore and remove snapshots of a VM's disks
    #[command(subcommand)]
    Snapshot(snapshot::SnapshotCommand),
    /// Set the number of replicas
    Scale {
        /// Workload name or ID
        #[arg(value_parser = select::workload_name)]
        workload: String,
        /// Number of replicas; applying a file that sets `replicas` overrides it
        replicas: u32,
        #[command(flatten)]
        loss: DataLossArgs,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Stop workloads, keeping their files and logs
    Stop(BulkArgs),
    /// Start stopped workloads
    Start(BulkArgs),
    /// Replace all instances, with the same image digest and the current secrets
    Restart {
        #[command(flatten)]
        args: BulkArgs,
        #[command(flatten)]
        loss: DataLossArgs,
    },
    /// Return to an earlier revision, without running `update.before`
    Rollback {
        /// Workload name or ID
        #[arg(value_parser = select::workload_name)]
        workload: String,
        /// Revision number [default: the previous revision whose rollout completed]
        #[arg(long, value_name = "REVISION", alias = "to-revision")]
        to: Option<u64>,
        #[command(flatten)]
        loss: DataLossArgs,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Stop workloads and delete their instances and logs
    Rm {
        #[command(flatten)]
        args: BulkArgs,
        /// Also delete the workloads' managed volumes and their data, and an app's other databases
        #[arg(long)]
        volumes: bool,
        #[command(flatten)]
        loss: DataLossArgs,
    },
}

impl WorkloadCommand {
    /// Applies an explicit `--timeout` to the wait as well, unless `--time-limit` is set.
    pub fn limit(&mut self, limit: Millis, out: &CliOutput) {
        let time_limit = match self {
            Self::Apply(args) => &mut args.change.time_limit,
            Self::Plan(args) => &mut args.time_limit,
            Self::Scale { change, .. } | Self::Rollback { change, .. } => &mut change.time_limit,
            Self::Stop(args)
            | Self::Start(args)
            | Self::Restart { args, .. }
            | Self::Rm { args, .. } => &mut args.change.time_limit,
            Self::Exec(_) => {
                out.note("--timeout applies to server requests; use --time-limit for the command");
                return;
            }
            Self::Ls { .. }
            | Self::Get { .. }
            | Self::History { .. }
            | Self::Logs(_)
            | Self::Console(_)
            | Self::Snapshot(_) => return,
        };
        time_limit.get_or_insert(limit);
    }

    /// The workload that the command names, and whether the command changes anything.
    pub fn about(&self) -> (Option<String>, bool) {
        match self {
            Self::Apply(_) => (None, true),
            Self::Plan(_) | Self::Ls { .. } => (None, false),
            Self::Get { workload, .. } | Self::History { workload, .. } => {
                (Some(workload.clone()), false)
            }
            Self::Console(select) => (Some(select.workload.clone()), false),
            Self::Snapshot(command) => command.about(),
            Self::Logs(args) => (Some(args.select.workload.clone()), false),
            Self::Exec(args) => (Some(args.select.workload.clone()), false),
            Self::Scale { workload, .. } | Self::Rollback { workload, .. } => {
                (Some(workload.clone()), true)
            }
            Self::Stop(args)
            | Self::Start(args)
            | Self::Restart { args, .. }
            | Self::Rm { args, .. } => (args.workloads.first().cloned(), true),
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
        WorkloadCommand::Plan(args) => plan::run(&args, server, out).await?,
        WorkloadCommand::Ls { list, owner } => {
            let ask = list
                .apply_filters(routes::WorkloadList)
                .maybe("owner", owner);
            listing::show(server, out, ask, list.limit, list.watch, show::listing).await?;
        }
        WorkloadCommand::History { workload, watch } => {
            let ask = routes::WorkloadRevisions.at(workload);
            listing::show(server, out, ask, ALL_ITEMS, watch, history::listing).await?;
        }
        WorkloadCommand::Get {
            workload,
            watch,
            instances: true,
        } => {
            let ask = routes::WorkloadInstances.at(workload);
            listing::show(server, out, ask, ALL_ITEMS, watch, show::instance_listing).await?;
        }
        WorkloadCommand::Get {
            workload, watch, ..
        } => {
            let render = async || {
                let answer = show::fetch(server, &workload, out).await?;
                show::details(&answer, out)
            };
            listing::print_or_watch(out, watch, render).await?;
        }
        WorkloadCommand::Console(select) => console::run(&select, server, out).await?,
        WorkloadCommand::Snapshot(command) => snapshot::run(command, server, out).await?,
        WorkloadCommand::Logs(args) => return logs::run(&args, server, out).await,
        WorkloadCommand::Exec(args) => return exec::run(args, server, out).await,
        WorkloadCommand::Scale {
            workload,
            replicas,
            loss,
            change,
        } => {
            let action = WorkloadAction::Scale(replicas, loss);
            action.run(&workload, change, server, out).await?;
        }
        WorkloadCommand::Rollback {
            workload,
            to,
            loss,
            change,
        } => {
            let action = WorkloadAction::Rollback(to, loss);
            action.run(&workload, change, server, out).await?;
        }
        WorkloadCommand::Stop(args) => args.run(WorkloadAction::Stop, server, out).await?,
        WorkloadCommand::Start(args) => args.run(WorkloadAction::Start, server, out).await?,
        WorkloadCommand::Restart { args, loss } => {
            args.run(WorkloadAction::Restart(loss), server, out).await?
        }
        WorkloadCommand::Rm {
            args,
            volumes,
            loss,
        } => {
            let one =
                async |name: &str| remove::run(name, volumes, loss, args.change, server, out).await;
            args.each("removed", out, one).await?;
        }
    }
    Ok(Exit::Ok)
}
