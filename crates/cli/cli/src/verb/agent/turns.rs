//! `agent turns`.

use clap::Args;
use prism_api::agent::TurnView;
use prism_api::routes;
use prism_types::Reason;
use serde_json::Value;

use super::get;
use super::show::{PREVIEW_COLUMNS, preview};
use crate::exit::Failure;
use crate::listing::{self, WatchArgs};
use crate::output::{CliOutput, Column, Format, Table, doc, human, text};
use crate::server::{Server, now, typed};

/// List the finished turns of an agent, newest first.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl agent turns chat/alice
  prismctl agent turns chat/alice 12

A turn is an actor's work on one message or call. Prism keeps an agent's last
10,000 turns for 30 days. `agent fork` can start after the recent ones.")]
pub struct TurnsArgs {
    /// Agent name or ID
    agent: String,
    /// Show only this turn, with its steps
    number: Option<u64>,
    /// Show at most this many turns
    #[arg(long, default_value_t = 100, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    #[command(flatten)]
    watch: WatchArgs,
}

pub(super) async fn run(args: &TurnsArgs, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let request = routes::AgentTurns.at(&args.agent);
    let Some(number) = args.number else {
        if out.format == Format::Table {
            let agent = get::if_allowed(get::view(&args.agent, server).await)?;
            if let Some(origin) = agent.and_then(|it| it.fork_origin()) {
                out.note(&format!(
                    "forked from {origin}; the earlier turns belong to that agent"
                ));
            }
        }
        return listing::show_json(
            server,
            out,
            request.untyped(),
            args.limit,
            args.watch,
            &table,
        )
        .await;
    };
    let render = async || {
        let page = server
            .request(request.clone().query("number", number))
            .await?;
        match page["items"].get(0) {
            Some(turn) if out.format == Format::Table => Ok(doc::yaml(turn)),
            Some(turn) => Ok(out.format_doc(turn, Table::fields)),
            None => Err(Failure::internal(format!(
                "agent {} has no finished turn {number}",
                args.agent
            ))
            .with_reason(Reason::NotFound, "")
            .next("list the turns by omitting the number")),
        }
    };
    listing::print_or_watch(out, args.watch, render).await
}

fn table(items: &[Value]) -> Result<Table, Failure> {
    let mut table = Table::new([
        ("turn", Column::Right),
        ("state", Column::Whole),
        ("age", Column::Right),
        ("took", Column::Right),
        ("steps", Column::Right),
        ("version", Column::ExtraRight),
        ("tokens", Column::ExtraRight),
        ("forkable", Column::Whole),
        ("subject", Column::Extra),
        ("message", Column::Cut),
        ("result", Column::Cut),
    ]);
    for item in items {
        let turn: TurnView = typed(item)?;
        table.row([
            turn.number.to_string(),
            turn.state.to_string(),
            human::age(turn.finished, now()),
            human::duration(turn.finished.since(turn.started)),
            turn.step_count.to_string(),
            turn.version.map(|it| it.to_string()).unwrap_or_default(),
            turn.tokens.to_string(),
            if turn.forkable { "yes" } else { "no" }.to_owned(),
            turn.subject.unwrap_or_default(),
            preview(item.get("body")),
            turn.error.map_or_else(
                || preview(item.get("result")),
                |error| text::fit(&error.message, PREVIEW_COLUMNS),
            ),
        ]);
    }
    Ok(table)
}
