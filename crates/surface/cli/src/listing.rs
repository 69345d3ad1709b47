//! Paging, label filters and `--watch`, shared by all `ls` subcommands.

use clap::Args;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

use crate::exit::Failure;
use crate::output::{CliOutput, Format, Table, doc};
use crate::server::Server;
use prism_client::RawRequest;

/// How often a watched list is asked for again.
const EVERY: Duration = Duration::from_secs(2);
const LONGEST: Duration = Duration::from_secs(30);

/// Flags of paged lists.
#[derive(Args, Clone, Debug)]
pub struct ListArgs {
    /// Maximum number of items to show
    #[arg(long, default_value_t = 100, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub limit: u32,
    /// Filter by label; may be repeated
    #[arg(short = 'l', long = "label", value_name = "KEY=VALUE")]
    pub labels: Vec<String>,
    #[command(flatten)]
    /// The `--watch` flag.
    pub watch: WatchArgs,
}

/// The `--watch` flag.
#[derive(Args, Clone, Copy, Debug)]
pub struct WatchArgs {
    /// Refresh the output until interrupted
    #[arg(short, long)]
    pub watch: bool,
}

impl ListArgs {
    /// Adds what is wanted to a question.
    pub fn narrow(&self, mut ask: RawRequest) -> RawRequest {
        for label in &self.labels {
            ask = ask.query("label", label);
        }
        ask
    }
}

/// Asks for a list page by page, at most `limit` items: the answer as if it were one page.
///
/// # Errors
/// What the server says.
pub async fn pages(server: &Server, ask: &RawRequest, limit: u32) -> Result<Value, Failure> {
    let mut items = Vec::new();
    let next = each_page(server, ask, limit, |some| {
        items.extend(some);
        Ok(())
    });
    let next = next.await?;
    Ok(json!({"items": items, "next": next}))
}

/// The same without keeping them; answers where the list goes on, if it does.
async fn each_page(
    server: &Server,
    ask: &RawRequest,
    limit: u32,
    mut take: impl FnMut(Vec<Value>) -> Result<(), Failure>,
) -> Result<Option<String>, Failure> {
    let (mut left, mut cursor) = (limit as usize, None::<String>);
    loop {
        let page = ask
            .clone()
            .query("limit", left.min(prism_api::LIMIT_MAX as usize));
        let mut answer = server.ask(page.maybe("cursor", cursor.as_ref())).await?;
        let Some(Value::Array(items)) = answer.get_mut("items").map(Value::take) else {
            let why = "the server's list response has no `items` field";
            return Err(Failure::failed(prism_types::Fault::NotPrism, why));
        };
        left = left.saturating_sub(items.len());
        take(items)?;
        cursor = answer["next"].as_str().map(str::to_owned);
        if cursor.is_none() || left == 0 {
            return Ok(cursor);
        }
    }
}

/// Shows a list once, or again and again.
///
/// # Errors
/// What the server says, or when the output cannot be written.
pub async fn show(
    server: &Server,
    out: &CliOutput,
    ask: RawRequest,
    limit: u32,
    watch: WatchArgs,
    table: impl Fn(&[Value]) -> Result<Table, Failure>,
) -> Result<(), Failure> {
    // The last word of the list's path is what it lists.
    let path = prism_api::Route::of(ask.op()).path;
    let what = path.rsplit('/').next().unwrap_or("items");
    repeat(out, watch, async || {
        let (mut rows, mut lines, mut all) = (table(&[])?, String::new(), Vec::new());
        let mut is_empty = true;
        // Only one document needs all items at once.
        let next = each_page(server, &ask, limit, |items| {
            is_empty &= items.is_empty();
            match out.format {
                Format::Table => rows.append(table(&items)?),
                Format::Ndjson => lines.extend(items.iter().map(doc::json_line)),
                Format::Json | Format::Yaml | Format::Csv => all.extend(items),
            }
            match watch.watch {
                true => Ok(()),
                false => out.print(&std::mem::take(&mut lines)),
            }
        });
        let next = next.await?;
        if is_empty && !watch.watch {
            server.check_namespace().await;
        }
        let text = match out.format {
            Format::Table if is_empty && !watch.watch => {
                out.note(&format!("there are no {what}"));
                String::new()
            }
            Format::Table => out.rendered(&rows),
            Format::Ndjson => lines,
            _ => out.shown(&json!({"items": all, "next": next}), Table::fields),
        };
        if !watch.watch && next.is_some() {
            out.note("there are more items: raise --limit to see them");
        }
        Ok(text)
    })
    .await
}

/// A list as [`show`] prints it.
///
/// # Errors
/// What `table` says.
pub fn rendered(
    out: &CliOutput,
    list: &Value,
    table: impl Fn(&[Value]) -> Result<Table, Failure>,
) -> Result<String, Failure> {
    let items = list["items"].as_array().map_or(&[][..], Vec::as_slice);
    Ok(match out.format {
        Format::Ndjson => items.iter().map(doc::json_line).collect(),
        Format::Table => out.rendered(&table(items)?),
        Format::Json | Format::Yaml | Format::Csv => out.shown(list, Table::fields),
    })
}

/// Prints what `make` makes: once; or when watching, each time that it differs, on a cleared terminal. A server that
/// cannot be reached for a moment does not end the watching.
///
/// # Errors
/// What `make` says the first time, or when the output cannot be written.
pub async fn repeat(
    out: &CliOutput,
    watch: WatchArgs,
    make: impl AsyncFn() -> Result<String, Failure>,
) -> Result<(), Failure> {
    let began = Instant::now();
    let mut last = make().await?;
    // A long list is not asked for all the time.
    let pause = EVERY.max(began.elapsed() * 10).min(LONGEST);
    if !watch.watch {
        return out.print(&last);
    }
    let clear = if out.terminal && !crate::output::is_dumb() {
        "\x1b[H\x1b[2J"
    } else {
        ""
    };
    out.print(&format!("{clear}{last}"))?;
    loop {
        tokio::time::sleep(pause).await;
        match make().await {
            Ok(text) if text == last => {}
            Ok(text) => {
                out.print(&format!("{clear}{text}"))?;
                last = text;
            }
            Err(e)
                if e.exit() == crate::exit::Exit::Unreachable
                    || e.reason() == Some(prism_types::Reason::NotLeader) =>
            {
                out.note(&e.to_string())
            }
            Err(e) => return Err(e),
        }
    }
}
