//! `usage`: reports CPU, memory and GPU time, and model calls.

use clap::Args;
use clap::builder::PossibleValuesParser;
use prism_api::{USAGE_GROUPS, UsageRow, routes};

use crate::exit::{CliResult, Exit};
use crate::listing::{WatchArgs, show};
use crate::output::{CliOutput, Column, Table, human};
use crate::server::Server;
use crate::verb::model::amounts::total_cost;

/// Arguments of `usage`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl usage --by user,kind
  prismctl usage --by month,node --from 2026-10 --to 2026-12 -o csv")]
pub struct UsageArgs {
    /// Group by these properties
    #[arg(long, value_name = "PROPERTY", value_delimiter = ',', default_value = "namespace", value_parser = PossibleValuesParser::new(USAGE_GROUPS.iter().copied()))]
    by: Vec<String>,
    /// Count only the work of this user or token
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// The month in UTC; the current one by default
    #[arg(long, value_name = "YYYY-MM", conflicts_with_all = ["from", "to"])]
    month: Option<String>,
    /// The first month or day in UTC, as YYYY-MM or YYYY-MM-DD
    #[arg(long, value_name = "DATE")]
    from: Option<String>,
    /// The last month or day, inclusive
    #[arg(long, value_name = "DATE")]
    to: Option<String>,
    #[command(flatten)]
    watch: WatchArgs,
}

/// Runs `usage`.
pub async fn run(args: UsageArgs, server: &Server, out: &CliOutput) -> CliResult {
    let by = args.by;
    let request = routes::UsageList
        .query("by", by.join(","))
        .maybe("user", args.user)
        .maybe("month", args.month)
        .maybe("from", args.from)
        .maybe("to", args.to);
    show(
        server,
        out,
        request,
        1_000_000,
        args.watch,
        |rows: Vec<UsageRow>| usage_table(&by, &rows),
    )
    .await?;
    Ok(Exit::Ok)
}

fn usage_table(by: &[String], rows: &[UsageRow]) -> Table {
    let hours = ["cpu hours", "memory gib hours", "gpu hours"].map(|name| (name, Column::Right));
    let models = [
        "model calls",
        "input tokens",
        "output tokens",
        "cost",
        "unpriced",
        "unmetered",
    ];
    let columns = by
        .iter()
        .map(|name| (name.as_str(), Column::Whole))
        .chain(hours)
        .chain(models.map(|name| (name, Column::IfUsedRight)));
    let mut table = Table::with_columns(columns.map(|(name, layout)| (name.to_owned(), layout)));
    for row in rows {
        let groups = by
            .iter()
            .map(|name| row.group(name).unwrap_or("(other)").to_owned());
        let hours = [row.cpu_hours, row.memory_gib_hours, row.gpu_hours];
        let hours = hours.map(|hours| format!("{hours:.4}"));
        table.row(groups.chain(hours).chain(model_cells(row)));
    }
    table
}

fn model_cells(row: &UsageRow) -> Vec<String> {
    if row.model_calls == 0 {
        return Vec::new();
    }
    let mut cells =
        Vec::from([row.model_calls, row.input_tokens, row.output_tokens].map(human::count));
    cells.push(total_cost(
        row.cost_usd,
        row.unpriced_calls + row.unmetered_calls,
    ));
    cells.extend(
        [row.unpriced_calls, row.unmetered_calls].map(|calls| match calls {
            0 => String::new(),
            _ => human::count(calls),
        }),
    );
    cells
}

#[cfg(test)]
mod tests {
    use prism_api::Described;

    use super::*;

    fn header(model_calls: u64) -> String {
        let row = UsageRow {
            model_calls,
            unmetered_calls: 0,
            ..UsageRow::sample()
        };
        let text = usage_table(&["user".to_owned()], &[row]).render(None, |_| None);
        text.lines().next().unwrap().to_owned()
    }

    #[test]
    fn model_columns_appear_only_if_there_are_calls() {
        assert_eq!(header(0), "USER  CPU HOURS  MEMORY GIB HOURS  GPU HOURS");
        assert!(header(1).starts_with(&header(0)) && header(1).ends_with("COST  UNPRICED"));
    }
}
