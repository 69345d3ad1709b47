//! `agent token`: create and revoke tokens for one agent, or for the callers of one type.

use clap::Args;
use prism_api::agent::{AgentTokenBody, AgentTokenKind, CallerTokenBody, Span};
use prism_api::routes;
use prism_types::{Millis, parse_duration};

use crate::exit::Failure;
use crate::output::CliOutput;
use crate::server::Server;
use crate::verb::token::print_created;

/// Create or revoke tokens for one agent, or for the callers of one type.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl agent token chat/ada --for browser
  prismctl agent token chat --for caller --as acme
  prismctl agent token chat --revoke --as acme

A caller token can only use the A2A tasks of its type. Tokens with the same
--as name share their tasks, so you can replace one.")]
pub struct AgentTokenArgs {
    /// Agent name or ID, or a type with --as
    agent: String,
    /// A client follows and messages the agent; a browser does so without seeing its logs or spec; a program runs an external agent; a caller uses a type over A2A
    #[arg(long = "for", value_name = "HOLDER", value_parser = ["client", "browser", "program", "caller"], required_unless_present = "revoke")]
    holder: Option<String>,
    /// Name of the caller
    #[arg(long = "as", value_name = "CALLER", required_if_eq("holder", "caller"))]
    caller: Option<String>,
    /// Let a browser or caller token answer approvals
    #[arg(long, conflicts_with = "revoke")]
    approve: bool,
    /// Lifetime, at most that of your token [default: 24h for a client, 1h for a browser]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    expires_in: Option<Millis>,
    /// Revoke the agent's tokens, or with --as those of one caller
    #[arg(long, conflicts_with_all = ["holder", "expires_in"])]
    revoke: bool,
    /// Revoke only the token with this ID
    #[arg(long, conflicts_with = "holder")]
    id: Option<String>,
}

pub(super) async fn run(
    args: AgentTokenArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    if let Some(caller) = &args.caller {
        return for_caller(&args, caller, server, out).await;
    }
    if args.revoke {
        let request = routes::AgentTokenRevoke
            .at(&args.agent)
            .maybe("id", args.id);
        server.request(request).await?;
        out.note("revoked");
        return Ok(());
    }
    let body = AgentTokenBody {
        kind: match args.holder.as_deref() {
            Some("program") => AgentTokenKind::Program,
            Some("browser") => AgentTokenKind::Browser,
            _ => AgentTokenKind::Client,
        },
        expires_in: args.expires_in.map(Span),
        approve: args.approve.then_some(true),
    };
    let request = routes::AgentTokenCreate.at(&args.agent).json(&body);
    print_created(&server.request(request).await?, out)
}

async fn for_caller(
    args: &AgentTokenArgs,
    caller: &str,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    if args.revoke {
        let request = routes::CallerTokenRevoke
            .at(&args.agent)
            .query("caller", caller)
            .maybe("id", args.id.as_ref());
        server.request(request).await?;
        out.note("revoked");
        return Ok(());
    }
    if args.holder.as_deref() != Some("caller") {
        return Err(Failure::usage(
            "--as names a caller; use it with --for caller",
        ));
    }
    let body = CallerTokenBody {
        caller: caller.to_owned(),
        expires_in: args.expires_in.map(Span),
        approve: args.approve.then_some(true),
    };
    let request = routes::CallerTokenCreate.at(&args.agent).json(&body);
    print_created(&server.request(request).await?, out)
}
