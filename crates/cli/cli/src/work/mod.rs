//! The top-level commands that take any kind of work, by `NAME` or `KIND/NAME`.

pub mod apply;
mod apply_file;
mod find;
mod item;
mod logs;
pub mod ls;
pub mod manage;
pub mod metered;
mod wait;

use clap::{Args, Subcommand};
use prism_api::WorkType;
use prism_types::Millis;

use crate::exit::{CliResult, Exit};
use crate::output::CliOutput;
use crate::server::Server;
use crate::verb::job::JobCommand;
use crate::verb::sandbox::reach::{self, CopyPaths, ExecOptions, ForwardOptions, MemberArgs};
use crate::verb::workload::select::workload_name;
use find::WorkName;
pub use find::find_running;

/// The name of work on the command line.
#[derive(Args, Debug)]
pub struct NameArgs {
    /// Name or ID; KIND/NAME selects a kind, STACK/SERVICE a service, and PIPELINE/STAGE a stage
    #[arg(value_name = "NAME", value_parser = workload_name)]
    work: String,
    /// The kind whose subcommand was used, as in `agent exec`.
    #[arg(skip)]
    kind: Option<WorkType>,
}

impl NameArgs {
    fn name(&self) -> WorkName<'_> {
        WorkName::parse(&self.work, self.kind)
    }

    /// The name, if it can be that of a job.
    fn job(&self) -> Option<&str> {
        let WorkName { kind, name } = self.name();
        matches!(kind, None | Some(WorkType::Job | WorkType::Sweep)).then_some(name)
    }
}

/// A command for one piece of work.
#[derive(Subcommand, Debug)]
pub enum WorkCommand {
    /// Print or follow the output of work
    Logs(logs::WorkLogsArgs),
    /// Wait until work has finished, or a service is ready
    Wait(wait::WorkWaitArgs),
    /// Run a command in running work and exit with its status
    #[command(after_help = "\
Examples:
  prismctl exec -it web -- sh
  prismctl exec -i shop/db -- psql < dump.sql
  prismctl exec job/train --task 3 -- nvidia-smi

Exits with the command's exit code, 128 + N if signal N killed it, 124 if its
time limit expired, or 127 if it could not start.")]
    Exec {
        #[command(flatten)]
        name: NameArgs,
        #[command(flatten)]
        member: MemberArgs,
        #[command(flatten)]
        options: ExecOptions,
    },
    /// Copy files and directories into or out of running work
    #[command(after_help = "\
Examples:
  prismctl cp ./data.csv box:data.csv
  prismctl cp job/train:checkpoint.pt . --task 3
  prismctl cp stack/shop/web:/app/logs .

Write remote paths as NAME:PATH or KIND/NAME:PATH. Links, modes, timestamps and
empty directories are preserved.")]
    Cp {
        #[command(flatten)]
        paths: CopyPaths,
        #[command(flatten)]
        member: MemberArgs,
        #[arg(skip)]
        kind: Option<WorkType>,
    },
    /// Forward ports between this machine and running work
    #[command(after_help = "\
Examples:
  prismctl forward web 8080:80          # local 8080 to port 80 inside
  prismctl forward shop/db 0:5432       # 0 picks a free port
  prismctl forward box --reverse 11434  # 11434 inside to local 11434

Forwarding follows rollouts and retries, until you press Ctrl-C.")]
    Forward {
        #[command(flatten)]
        name: NameArgs,
        #[command(flatten)]
        member: MemberArgs,
        #[command(flatten)]
        options: ForwardOptions,
    },
}

impl WorkCommand {
    /// Limits the command to one kind of work.
    pub fn limited_to(mut self, only: WorkType) -> Self {
        match &mut self {
            Self::Logs(logs::WorkLogsArgs { name, .. })
            | Self::Wait(wait::WorkWaitArgs { name, .. })
            | Self::Exec { name, .. }
            | Self::Forward { name, .. } => name.kind = Some(only),
            Self::Cp { kind, .. } => *kind = Some(only),
        }
        self
    }

    /// The job that the command would read if it refers to a local run.
    pub fn job(&self) -> Option<&str> {
        match self {
            Self::Logs(args) => args.name.job(),
            Self::Wait(args) => args.name.job(),
            _ => None,
        }
    }

    /// The pipeline that the command would read if it refers to a local run, and whether it can only be one.
    pub fn pipeline(&self) -> Option<(String, bool)> {
        let WorkName { kind, name } = match self {
            Self::Logs(args) => args.name.name(),
            Self::Wait(args) => args.name.name(),
            _ => return None,
        };
        matches!(kind, None | Some(WorkType::Pipeline)).then(|| (name.to_owned(), kind.is_some()))
    }

    /// Whether the command returns only when the work has finished.
    pub fn waits(&self) -> bool {
        self.follows() || matches!(self, Self::Wait(_))
    }

    /// The equivalent `job` subcommand, for local runs.
    pub fn for_local_run(&self) -> Option<Result<JobCommand, crate::exit::Failure>> {
        match self {
            Self::Logs(args) => Some(args.for_job(args.name.job()?)),
            Self::Wait(args) => Some(Ok(args.for_job(args.name.job()?))),
            _ => None,
        }
    }

    /// Whether the command prints until it is interrupted.
    pub fn follows(&self) -> bool {
        matches!(self, Self::Logs(args) if args.follow)
    }

    /// Uses an explicit `--timeout` as the limit of `wait`.
    pub fn limit(&mut self, limit: Millis) {
        if let Self::Wait(args) = self {
            args.time_limit.get_or_insert(limit);
        }
    }

    /// Runs the command.
    pub async fn run(self, server: &Server, out: &CliOutput) -> CliResult {
        match self {
            Self::Logs(args) => return args.run(server, out).await,
            Self::Wait(args) => return args.run(server, out).await,
            Self::Exec {
                name,
                member,
                options,
            } => {
                let target = name.name().running(member, server).await?;
                return reach::exec(&target, options, server, out).await;
            }
            Self::Cp {
                paths,
                member,
                kind,
            } => {
                let name = WorkName::parse(paths.remote_name()?, kind);
                reach::copy(&name.running(member, server).await?, &paths, server, out).await?;
            }
            Self::Forward {
                name,
                member,
                options,
            } => {
                let target = name.name().running(member, server).await?;
                reach::forward(&target, &options, server, out).await?;
            }
        }
        Ok(Exit::Ok)
    }
}
