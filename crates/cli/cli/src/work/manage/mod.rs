//! `get`, `rm`, `stop`, `start`, `restart` and `rollback`. Each finds out what its names refer to,
//! and then runs the subcommands of those kinds.

mod execute;
mod plan;
mod search;
mod session;
mod subject;
#[cfg(test)]
mod tests;

use clap::{Args, FromArgMatches, Subcommand};
use prism_types::{Millis, parse_duration};

use crate::impact::DataLossArgs;
use crate::listing::WatchArgs;
use crate::verb::workload::select::workload_name;
use plan::{Flag, Verb};
use subject::SubjectKind;

/// The names of work on the command line.
#[derive(Args, Debug)]
pub struct NamesArgs {
    /// Names or IDs; KIND/NAME selects a kind, and STACK/SERVICE a service
    #[arg(required = true, value_name = "NAME", value_parser = workload_name)]
    work: Vec<String>,
}

/// How long to wait for a change to take effect.
#[derive(Args, Clone, Copy, Debug)]
pub struct ChangeWaitArgs {
    /// Return as soon as the server has accepted the change
    #[arg(short, long, conflicts_with = "time_limit")]
    detach: bool,
    /// Stop waiting after this time, such as 10m, and exit with status 124
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    time_limit: Option<Millis>,
}

/// A command that shows or changes work of any kind.
#[derive(Subcommand, Debug)]
pub enum ManageCommand {
    /// Show the details of work
    #[command(after_help = "\
Examples:
  prismctl get shop
  prismctl get job/train type/chat -o json")]
    Get {
        #[command(flatten)]
        names: NamesArgs,
        #[command(flatten)]
        watch: WatchArgs,
    },
    /// Stop work without removing it
    #[command(after_help = "\
Services and sandboxes keep their files, and agents and schedules are paused.
Jobs, sweeps, pipelines and builds are cancelled; a terminal asks first.")]
    Stop {
        #[command(flatten)]
        names: NamesArgs,
        /// Cancel running tasks without asking
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        wait: ChangeWaitArgs,
    },
    /// Start stopped work again
    #[command(after_help = "\
Paused work resumes. A finished job or sweep runs its failed and cancelled tasks
again. To start new work, use `run`, `deploy` or `apply`.")]
    Start {
        #[command(flatten)]
        names: NamesArgs,
        #[command(flatten)]
        wait: ChangeWaitArgs,
    },
    /// Restart services and sandboxes, or retry a finished job
    #[command(after_help = "\
Apps and workloads get new instances, which keep only their volumes. Stacks and
sandboxes keep all files.")]
    Restart {
        #[command(flatten)]
        names: NamesArgs,
        #[command(flatten)]
        loss: DataLossArgs,
        #[command(flatten)]
        wait: ChangeWaitArgs,
    },
    /// Undo the latest deploy of an app, workload, stack or agent type
    #[command(after_help = "\
Examples:
  prismctl rollback shop
  prismctl rollback shop/web --to 2")]
    Rollback {
        /// Name or ID; KIND/NAME selects a kind, and STACK/SERVICE a service
        #[arg(value_name = "NAME", value_parser = workload_name)]
        work: String,
        /// Revision, or version of an agent type [default: the last good one]
        #[arg(long, value_name = "N", alias = "to-revision")]
        to: Option<u32>,
        #[command(flatten)]
        loss: DataLossArgs,
        #[command(flatten)]
        wait: ChangeWaitArgs,
    },
    /// Remove work, and keep its volumes
    #[command(after_help = "\
Services, sandboxes and agents are stopped first. A job, sweep or pipeline must
have finished, so `stop` it before you remove it.")]
    Rm {
        #[command(flatten)]
        names: NamesArgs,
        /// Also delete the volumes of an app, workload or stack, with their data
        #[arg(long)]
        volumes: bool,
        #[command(flatten)]
        loss: DataLossArgs,
        #[command(flatten)]
        wait: ChangeWaitArgs,
    },
}

/// A [`ManageCommand`] in a form that does not depend on its verb.
#[derive(Debug)]
pub struct ManageRequest {
    verb: Verb,
    names: Vec<String>,
    /// The kind whose subcommand was used, as in `agent stop`.
    only: Option<SubjectKind>,
    /// Each given flag, with its value if it takes one.
    flags: Vec<(Flag, Option<String>)>,
    time_limit: Option<Millis>,
    is_confirmed: bool,
}

impl ManageRequest {
    /// Reads a command that was copied to the subcommand `noun`.
    ///
    /// # Errors
    /// If the matches are not those of a [`ManageCommand`].
    pub fn of_noun(noun: &str, matches: &clap::ArgMatches) -> Result<Self, clap::Error> {
        let request = Self::from(ManageCommand::from_arg_matches(matches)?);
        let only = SubjectKind::named(noun);
        Ok(Self { only, ..request })
    }

    /// Whether the command changes anything.
    pub fn changes(&self) -> bool {
        self.verb != Verb::Get
    }

    fn new(verb: Verb, names: Vec<String>) -> Self {
        Self {
            verb,
            names,
            only: None,
            flags: Vec::new(),
            time_limit: None,
            is_confirmed: false,
        }
    }

    fn switch(mut self, flag: Flag, is_set: bool) -> Self {
        self.flags.extend(is_set.then_some((flag, None)));
        self
    }

    fn option(mut self, flag: Flag, value: Option<String>) -> Self {
        self.flags.extend(value.map(|it| (flag, Some(it))));
        self
    }

    fn has(&self, flag: Flag) -> bool {
        self.flags.iter().any(|it| it.0 == flag)
    }

    fn waiting(mut self, wait: ChangeWaitArgs) -> Self {
        self.time_limit = wait.time_limit;
        let limit = wait.time_limit.map(|it| format!("{}ms", it.0));
        self.switch(Flag::Detach, wait.detach)
            .option(Flag::TimeLimit, limit)
    }
}

impl From<ManageCommand> for ManageRequest {
    fn from(command: ManageCommand) -> Self {
        match command {
            ManageCommand::Get { names, watch } => {
                Self::new(Verb::Get, names.work).switch(Flag::Watch, watch.watch)
            }
            ManageCommand::Stop { names, yes, wait } => Self {
                is_confirmed: yes,
                ..Self::new(Verb::Stop, names.work).waiting(wait)
            },
            ManageCommand::Start { names, wait } => {
                Self::new(Verb::Start, names.work).waiting(wait)
            }
            ManageCommand::Restart { names, loss, wait } => Self::new(Verb::Restart, names.work)
                .switch(Flag::AcceptDataLoss, loss.is_set())
                .waiting(wait),
            ManageCommand::Rollback {
                work,
                to,
                loss,
                wait,
            } => Self::new(Verb::Rollback, vec![work])
                .option(Flag::To, to.map(|it| it.to_string()))
                .switch(Flag::AcceptDataLoss, loss.is_set())
                .waiting(wait),
            ManageCommand::Rm {
                names,
                volumes,
                loss,
                wait,
            } => Self::new(Verb::Rm, names.work)
                .switch(Flag::Volumes, volumes)
                .switch(Flag::AcceptDataLoss, loss.is_set())
                .waiting(wait),
        }
    }
}
