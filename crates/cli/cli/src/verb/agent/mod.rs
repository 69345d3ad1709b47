//! `agent`: subcommand definitions.

mod advice;
mod approve;
mod budget;
mod cancel;
mod change;
mod deploy;
mod follow;
mod fork;
mod fork_plan;
mod get;
pub(crate) mod logs;
mod message;
mod program;
mod release;
mod select;
mod shadowed_sdk;
pub(super) mod show;
mod start;
mod state;
mod stream;
mod token;
mod turns;
mod types;

use clap::{Args, Subcommand};
use prism_api::agent::AgentState;
use prism_api::routes;
use prism_types::Millis;

use crate::exit::{CliResult, Exit};
use crate::listing::{self, ListArgs, WatchArgs};
use crate::output::CliOutput;
use crate::server::Server;
pub(crate) use start::wait;

/// The limit for lists that are always shown in full.
const ALL_ITEMS: u32 = 1_000_000;

/// Run programs that continue after crashes and long waits.
#[derive(Subcommand, Debug)]
#[command(after_help = "\
Examples:
  prismctl agent run research --input tides -- python3 agent.py
  prismctl agent get research --watch
  prismctl agent send research '{\"focus\": \"the North Sea\"}'
  prismctl agent approve research
  prismctl agent state research --out saved

An agent records its steps in a journal and keeps a directory. After a crash,
its program starts again and finished steps return their recorded results.
Agents need a server, such as `prismd dev`.")]
pub enum AgentCommand {
    /// Start an agent, follow its output and print its result
    Run(Box<start::StartArgs>),
    /// Create or update a type, whose agents are created by messages to TYPE/KEY
    Deploy(Box<deploy::DeployArgs>),
    /// Return a type to an earlier version, and resume the agents that broke
    Rollback(deploy::RollbackArgs),
    /// List agent types, or show one with its versions
    Types(types::TypesArgs),
    /// Remove an agent type
    Undeploy(types::UndeployArgs),
    /// List agents, newest first
    Ls(LsArgs),
    /// Show an agent with its steps, sub-agents, approvals and budget
    Get(get::GetArgs),
    /// List the finished turns of an agent, or show one
    Turns(turns::TurnsArgs),
    /// Start a new agent from a past turn, with the state and files of that time
    Fork(Box<fork::ForkArgs>),
    /// Print the output of an agent
    Logs(logs::LogsArgs),
    /// Send a message to an agent or a topic
    Send(message::SendArgs),
    /// Call a method of an agent and print the result
    Call(message::CallArgs),
    /// List pending approvals
    Approvals {
        /// List only those of this agent and its sub-agents
        agent: Option<String>,
        #[command(flatten)]
        watch: WatchArgs,
    },
    /// Approve or deny an agent's request
    Approve(approve::ApproveArgs),
    /// Create or revoke tokens for one agent, or for the callers of one type
    Token(token::AgentTokenArgs),
    /// Show an agent's stashes and files, or download the files
    State(state::StateArgs),
    /// Pause agents with their sub-agents and jobs
    Pause(change::AgentNames),
    /// Resume paused, parked or failed agents
    Resume(Box<change::ResumeArgs>),
    /// Let agents from a restored backup run without a decision for each step
    Release(release::ReleaseArgs),
    /// Replace an agent's program, keeping its journal and directory
    Upgrade(Box<program::ProgramArgs>),
    /// Cancel agents with their sub-agents and jobs, or only one turn
    Cancel(cancel::CancelArgs),
    /// Cancel agents and delete their journals, directories and sub-agents
    Rm(change::RemoveArgs),
}

/// Filters for the list of agents.
#[derive(Args, Debug)]
pub struct LsArgs {
    #[command(flatten)]
    list: ListArgs,
    #[command(flatten)]
    filters: select::FilterArgs,
    /// List only the direct sub-agents of this agent
    #[arg(long, value_name = "AGENT")]
    parent: Option<String>,
    /// List only the direct forks of this agent
    #[arg(long, value_name = "AGENT")]
    forked_from: Option<String>,
    /// Filter by the name or ID of the creating token
    #[arg(long, value_name = "TOKEN")]
    owner: Option<String>,
}

fn states() -> clap::builder::PossibleValuesParser {
    clap::builder::PossibleValuesParser::new(AgentState::ALL.iter().map(|state| state.as_str()))
}

impl AgentCommand {
    /// Applies an explicit `--timeout` to the wait as well, unless `--time-limit` is set.
    pub fn limit(&mut self, limit: Millis) {
        let time_limit = match self {
            Self::Run(args) => &mut args.time_limit,
            Self::Call(args) => &mut args.time_limit,
            Self::Rm(args) => &mut args.time_limit,
            _ => return,
        };
        time_limit.get_or_insert(limit);
    }

    /// Whether the command changes anything.
    pub fn changes(&self) -> bool {
        !matches!(
            self,
            Self::Ls(_)
                | Self::Get(_)
                | Self::Turns(_)
                | Self::Logs(_)
                | Self::Approvals { .. }
                | Self::State(_)
                | Self::Types(_)
        )
    }
}

/// Runs the subcommand.
///
/// # Errors
/// If a request fails, an awaited agent does not complete, or the output cannot be written.
pub async fn run(command: AgentCommand, server: &Server, out: &CliOutput) -> CliResult {
    match command {
        AgentCommand::Run(args) => return start::run(&args, server, out).await,
        AgentCommand::Ls(LsArgs {
            list,
            filters,
            parent,
            forked_from,
            owner,
        }) => {
            let request = list
                .apply_filters(filters.request())
                .maybe("parent", parent)
                .maybe("forked_from", forked_from)
                .maybe("owner", owner);
            listing::show(server, out, request, list.limit, list.watch, show::agents).await?;
        }
        AgentCommand::Deploy(args) => deploy::run(&args, server, out).await?,
        AgentCommand::Rollback(args) => deploy::rollback(&args, server, out).await?,
        AgentCommand::Types(args) => types::show(&args, server, out).await?,
        AgentCommand::Undeploy(args) => types::undeploy(&args, server, out).await?,
        AgentCommand::Get(args) => get::run(&args, server, out).await?,
        AgentCommand::Turns(args) => turns::run(&args, server, out).await?,
        AgentCommand::Fork(args) => fork::run(&args, server, out).await?,
        AgentCommand::Logs(args) => logs::run(&args, server, out).await?,
        AgentCommand::Send(args) => message::send(args, server, out).await?,
        AgentCommand::Call(args) => message::call(args, server, out).await?,
        AgentCommand::Approvals { agent, watch } => {
            let request = routes::ApprovalList.maybe("agent", agent);
            listing::show(server, out, request, ALL_ITEMS, watch, show::approvals).await?;
        }
        AgentCommand::Approve(args) => approve::run(args, server, out).await?,
        AgentCommand::Token(args) => token::run(args, server, out).await?,
        AgentCommand::State(args) => state::run(&args, server, out).await?,
        AgentCommand::Pause(names) => {
            names
                .apply(routes::AgentPause, "paused", server, out)
                .await?
        }
        AgentCommand::Cancel(args) => cancel::run(&args, server, out).await?,
        AgentCommand::Resume(args) => change::resume(*args, server, out).await?,
        AgentCommand::Release(args) => release::run(&args, server, out).await?,
        AgentCommand::Upgrade(args) => start::upgrade(&args, server, out).await?,
        AgentCommand::Rm(args) => change::remove(&args, server, out).await?,
    }
    Ok(Exit::Ok)
}
