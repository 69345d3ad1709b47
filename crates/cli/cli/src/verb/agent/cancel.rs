//! `agent cancel`: cancel whole agents, or one of their turns.

use clap::Args;
use prism_api::agent::CancelTurnBody;
use prism_api::routes;

use super::change::{AgentNames, LIST};
use super::show;
use crate::bulk;
use crate::exit::Failure;
use crate::output::CliOutput;
use crate::server::Server;

/// Cancel agents with their sub-agents and jobs, or only one turn.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl agent cancel research
  prismctl agent cancel chat/ada --turn
  prismctl agent cancel chat/ada --message 12

After a cancelled turn, the agent has the state that it had before that turn,
and serves its next message. Finished steps keep their effects.")]
pub struct CancelArgs {
    #[command(flatten)]
    names: AgentNames,
    /// Cancel only the turn in progress
    #[arg(long)]
    turn: bool,
    /// Cancel only the turn of the message with this ID, which may still be queued
    #[arg(long, value_name = "ID")]
    message: Option<u64>,
}

pub(super) async fn run(
    args: &CancelArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let names = &args.names;
    if !args.turn && args.message.is_none() {
        return names
            .apply(routes::AgentCancel, "cancelled", server, out)
            .await;
    }
    if args.message.is_some() && names.agents.len() > 1 {
        return Err(Failure::usage(
            "a message belongs to one agent; give one name with --message",
        ));
    }
    let body = CancelTurnBody {
        message: args.message.map(|id| id.to_string()),
    };
    let one = async |name: &str| {
        let request = routes::AgentTurnCancel.at(name).json(&body);
        let (turn, answer) = server.fetch(request).await?;
        let summary = format!(
            "cancelled the turn of message {} of agent {name}",
            turn.message
        );
        show::confirm(&answer, &summary, out)
    };
    bulk::for_each_name(&names.agents, ("cancelled", LIST), out, one).await
}
