//! The command line of `stack`.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use prism_api::{BindMode, ServiceSelection};
use prism_spec::StackEngine;
use prism_types::{Millis, parse_duration};

use super::exec::StackExecArgs;
use super::lifecycle::LifecycleArgs;
use super::logs::StackLogsArgs;
use super::one_off::StackRunArgs;
use super::rollback::StackRollbackArgs;
use crate::impact::DataLossArgs;
use crate::listing::{ListArgs, WatchArgs};
use crate::verb::workload::select::workload_name;

/// Run Compose files as stacks of workloads.
#[derive(Args, Debug)]
#[command(
    arg_required_else_help = true,
    after_help = "\
Examples:
  prismctl stack up
  prismctl stack -f compose.yaml -f prod.yaml -p shop plan
  prismctl stack up --git https://git.example/shop.git#main
  prismctl stack get shop --webhook
  prismctl stack logs shop web --follow
  prismctl stack run web ./manage.py migrate
  prismctl stack down

Each service becomes a workload named STACK-SERVICE. The project options can
come before or after the subcommand."
)]
pub struct StackArgs {
    #[command(flatten)]
    pub(super) project: ProjectArgs,
    #[command(subcommand)]
    pub(super) command: StackCommand,
}

#[derive(Subcommand, Debug)]
pub(super) enum StackCommand {
    /// Create or update a stack and wait until its services are ready
    #[command(after_help = "\
Mounts or copies relative binds, builds images on the cluster, and updates the
services that changed. Services that left the file are removed; their volumes
stay. If a service fails, prints the cause and its output and exits with
status 1. A timeout or Ctrl-C stops the wait but not the rollout.

With service names, changes only those services and their dependencies.")]
    Up {
        #[command(flatten)]
        select: SelectArgs,
        #[command(flatten)]
        project: ProjectArgs,
        #[command(flatten)]
        wait: WaitArgs,
        /// Wait for a suitable node instead of failing if no current node can run the stack
        #[arg(long)]
        queue: bool,
        /// Wait until the services are ready, even with --detach
        #[arg(long = "wait")]
        always_wait: bool,
        #[command(flatten)]
        loss: DataLossArgs,
    },
    /// Show the changes that `up` would make, and which ports would become public
    #[command(after_help = "Uploads files, builds and pulls as `up` does, but changes no service.")]
    Plan {
        #[command(flatten)]
        select: SelectArgs,
        #[command(flatten)]
        project: ProjectArgs,
        /// Stop waiting for the server's pulls and builds after this time and exit with status 124 [default: 1h]
        #[arg(long, value_name = "TIME", value_parser = parse_duration)]
        time_limit: Option<Millis>,
        /// Accept a stack that no current node can run
        #[arg(long)]
        queue: bool,
    },
    /// Print the merged and interpolated Compose file; needs no server
    Config(ProjectArgs),
    /// List stacks
    Ls(ListArgs),
    /// Show a stack and the status of each service
    #[command(visible_alias = "ps")]
    Get {
        #[command(flatten)]
        stack: StackSelector,
        /// Print the URL and secret of the webhook that redeploys a stack from Git
        #[arg(long, conflicts_with = "watch")]
        webhook: bool,
        #[command(flatten)]
        watch: WatchArgs,
    },
    /// Print the output of a stack's services
    Logs(StackLogsArgs),
    /// Run a command in a new, temporary container of a service
    Run(StackRunArgs),
    /// Run a command in a running service
    Exec(StackExecArgs),
    /// Stop services, dependents first, and keep their files
    Stop(LifecycleArgs),
    /// Start stopped services after their dependencies
    Start(LifecycleArgs),
    /// Stop and start services, keeping their files and configuration
    Restart {
        #[command(flatten)]
        services: LifecycleArgs,
        /// Do not restart the dependents that have `restart: true`
        #[arg(long)]
        no_deps: bool,
    },
    /// Return the services that the latest deploy changed to their previous revisions
    Rollback(StackRollbackArgs),
    /// Stop and remove a stack's services, keeping its volumes
    Down {
        #[command(flatten)]
        stack: StackSelector,
        /// Also delete the stack's volumes and their data, except external volumes
        #[arg(long)]
        volumes: bool,
        #[command(flatten)]
        wait: WaitArgs,
    },
}

#[derive(Args, Debug, Default)]
pub(super) struct SelectArgs {
    /// Services to apply with their dependencies [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Leave the dependencies of the named services as they are
    #[arg(long, requires = "services")]
    no_deps: bool,
    /// Build the images first; always on
    #[arg(long = "build")]
    _build: bool,
    /// Remove the services that left the file; always on without service names
    #[arg(long = "remove-orphans", conflicts_with = "services")]
    _remove_orphans: bool,
}

impl SelectArgs {
    pub(super) fn within(self, mut project: ProjectArgs) -> ProjectArgs {
        if !self.services.is_empty() {
            project.select = Some(ServiceSelection {
                services: self.services,
                no_deps: Some(self.no_deps),
                one_off: None,
            });
        }
        project
    }
}

#[derive(Args, Clone, Copy, Debug)]
pub(super) struct WaitArgs {
    /// Return as soon as the server has accepted the change
    #[arg(short, long, conflicts_with = "time_limit")]
    pub(super) detach: bool,
    /// Stop waiting for the server after this time and exit with status 124 [default: until the rollouts end; otherwise 5m without progress]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(super) time_limit: Option<Millis>,
}

#[derive(Args, Debug)]
pub(super) struct StackSelector {
    /// Stack name [default: that of the Compose project]
    #[arg(value_parser = workload_name)]
    pub(super) stack: Option<String>,
    #[command(flatten)]
    pub(super) project: ProjectArgs,
}

const HEADING: &str = "Project options";

// These are not global arguments, because clap would drop the values before the subcommand when
// the same flag also follows it.
#[derive(Args, Clone, Debug, Default, PartialEq)]
pub(super) struct ProjectArgs {
    /// Compose file, or - for standard input; repeat to merge files [default: compose.yaml here or in a parent directory]
    #[arg(short = 'f', long = "file", value_name = "FILE", help_heading = HEADING)]
    pub(super) files: Vec<String>,
    /// Stack name [default: COMPOSE_PROJECT_NAME, the file's `name`, or the name of its directory or repository]
    #[arg(short = 'p', long, value_name = "NAME", value_parser = workload_name, help_heading = HEADING)]
    pub(super) project_name: Option<String>,
    /// Enable the services of this profile; may be repeated
    #[arg(long = "profile", value_name = "NAME", help_heading = HEADING)]
    pub(super) profiles: Vec<String>,
    /// Read variables from this file instead of .env; with --git, a local file overrides the repository's .env; may be repeated
    #[arg(long = "env-file", value_name = "FILE", help_heading = HEADING)]
    pub(super) env_files: Vec<String>,
    /// Read the project from this Git repository, at a branch, tag or commit
    #[arg(long, value_name = "URL[#REF]", help_heading = HEADING)]
    pub(super) git: Option<String>,
    /// Engine for `up` and `plan` [default: x-prism.engine, or prism unless a key needs Docker]
    #[arg(long, value_parser = engine_parser(), help_heading = HEADING)]
    pub(super) engine: Option<StackEngine>,
    /// Make `up` mount relative binds from this directory, or copy them [default: as before; for a new stack, host if a node sees the directory]
    #[arg(long, value_name = "MODE", value_parser = binds_parser(), help_heading = HEADING)]
    pub(super) binds: Option<BindMode>,
    /// Make `up` send the stack to this other cluster [default: as before; for a new stack, this cluster]
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    pub(super) cluster: Option<prism_types::Name>,
    /// Allow `up` to send the stack's secrets to the other cluster
    #[arg(long, help_heading = HEADING)]
    pub(super) export_secrets: bool,
    #[arg(skip)]
    pub(super) select: Option<ServiceSelection>,
}

fn binds_parser() -> impl TypedValueParser<Value = BindMode> {
    PossibleValuesParser::new(["host", "copy"]).map(|name| match name.as_str() {
        "host" => BindMode::Host,
        _ => BindMode::Copy,
    })
}

fn engine_parser() -> impl TypedValueParser<Value = StackEngine> {
    PossibleValuesParser::new(["prism", "docker"]).map(|name| match name.as_str() {
        "docker" => StackEngine::Docker,
        _ => StackEngine::Prism,
    })
}

impl ProjectArgs {
    /// Adds the flags that follow the subcommand.
    pub(super) fn merged(self, later: Self) -> Self {
        Self {
            files: [self.files, later.files].concat(),
            project_name: later.project_name.or(self.project_name),
            profiles: [self.profiles, later.profiles].concat(),
            env_files: [self.env_files, later.env_files].concat(),
            git: later.git.or(self.git),
            engine: later.engine.or(self.engine),
            binds: later.binds.or(self.binds),
            cluster: later.cluster.or(self.cluster),
            export_secrets: later.export_secrets || self.export_secrets,
            select: later.select.or(self.select),
        }
    }

    pub(super) fn selects_stack(&self) -> bool {
        self.project_name.is_some() || self.git.is_some() || !self.files.is_empty()
    }
}

impl StackArgs {
    /// Whether the subcommand needs no server.
    pub fn is_local(&self) -> bool {
        matches!(self.command, StackCommand::Config(_))
    }

    /// Whether the subcommand changes a stack.
    pub fn changes(&self) -> bool {
        matches!(
            self.command,
            StackCommand::Up { .. }
                | StackCommand::Down { .. }
                | StackCommand::Run(_)
                | StackCommand::Exec(_)
                | StackCommand::Stop(_)
                | StackCommand::Start(_)
                | StackCommand::Restart { .. }
                | StackCommand::Rollback(_)
        )
    }

    /// Whether the subcommand passes the terminal and signals to a remote command.
    pub fn runs_command(&self) -> bool {
        matches!(self.command, StackCommand::Run(_) | StackCommand::Exec(_))
    }

    /// Whether the subcommand prints until it is interrupted.
    pub fn follows(&self) -> bool {
        matches!(&self.command, StackCommand::Logs(args) if args.clone().resolved().follow)
    }

    /// Applies an explicit `--timeout` to the wait as well, unless `--time-limit` is set.
    pub fn limit(&mut self, limit: Millis) {
        let time_limit = match &mut self.command {
            StackCommand::Up { wait, .. } | StackCommand::Down { wait, .. } => &mut wait.time_limit,
            StackCommand::Plan { time_limit, .. } => time_limit,
            StackCommand::Rollback(args) => &mut args.wait.time_limit,
            StackCommand::Stop(services)
            | StackCommand::Start(services)
            | StackCommand::Restart { services, .. } => &mut services.time_limit,
            _ => return,
        };
        time_limit.get_or_insert(limit);
    }
}
