//! `allowance`: limits GPUs, monthly hours and model calls.

use clap::{Args, Subcommand};
use prism_api::{AllowanceUpdate, AllowanceView, routes};
use prism_types::Reason;

use crate::exit::{CliResult, Exit, Failure};
use crate::listing::{WatchArgs, show};
use crate::output::{CliOutput, Column, Table, human};
use crate::server::Server;
use crate::verb::model::amounts::{dollars, total_cost, with_limit};

/// Manage GPU quotas and monthly allowances.
#[derive(Subcommand, Debug)]
#[command(after_help = "\
Examples:
  prismctl allowance set namespace:team --gpu 2 --cpu-hours 500
  prismctl allowance set token:ci --gpu-hours none
  prismctl allowance set type:chat --model-usd 200
  prismctl allowance ls")]
pub enum AllowanceCommand {
    /// List allowances with this month's usage
    Ls(WatchArgs),
    /// Change an allowance; omitted limits are unchanged, and `none` removes one
    Set(Box<AllowanceArgs>),
    /// Remove all limits of an allowance
    Rm {
        /// namespace:NAME, user:NAME, token:NAME or type:NAME
        holder: String,
    },
}

/// Change an allowance; omitted limits are unchanged, and `none` removes one.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("limits").required(true).multiple(true))]
pub struct AllowanceArgs {
    /// namespace:NAME, user:NAME, token:NAME, or type:NAME for the model calls of an agent type
    holder: String,
    /// GPUs allocated at once
    #[arg(long, value_name = "N", group = "limits")]
    gpu: Option<String>,
    /// CPU hours per month
    #[arg(long, value_name = "HOURS", group = "limits")]
    cpu_hours: Option<String>,
    /// GiB hours of memory per month
    #[arg(long, value_name = "HOURS", group = "limits")]
    memory_gib_hours: Option<String>,
    /// GPU hours per month
    #[arg(long, value_name = "HOURS", group = "limits")]
    gpu_hours: Option<String>,
    /// US dollars of model calls per month
    #[arg(long, value_name = "N", group = "limits")]
    model_usd: Option<String>,
    /// Input and output tokens of model calls per month
    #[arg(long, value_name = "N", group = "limits")]
    model_tokens: Option<String>,
    /// Model calls per minute
    #[arg(long, value_name = "N", group = "limits")]
    model_rate: Option<String>,
}

impl AllowanceCommand {
    /// The holder named, and whether the subcommand modifies state.
    pub fn about(&self) -> (Option<String>, bool) {
        match self {
            Self::Set(args) => (Some(args.holder.clone()), true),
            Self::Rm { holder } => (Some(holder.clone()), true),
            Self::Ls(_) => (None, false),
        }
    }
}

/// Runs an `allowance` subcommand.
pub async fn run(command: AllowanceCommand, server: &Server, out: &CliOutput) -> CliResult {
    match command {
        AllowanceCommand::Ls(watch) => {
            show(server, out, routes::AllowanceList, 1_000_000, watch, table).await?;
        }
        AllowanceCommand::Set(args) => {
            let update = AllowanceUpdate {
                holder: qualified(args.holder, server),
                gpu: args.gpu,
                cpu_hours: args.cpu_hours,
                memory_gib_hours: args.memory_gib_hours,
                gpu_hours: args.gpu_hours,
                model_usd: args.model_usd,
                model_tokens: args.model_tokens,
                model_rate: args.model_rate,
            };
            server.request(routes::AllowanceSet.json(&update)).await?;
            out.note(&format!("set the allowance of {}", update.holder));
        }
        AllowanceCommand::Rm { holder } => {
            let holder = qualified(holder, server);
            remove(&holder, server).await?;
            out.note(&format!("removed the allowance of {holder}"));
        }
    }
    Ok(Exit::Ok)
}

/// Adds the selected namespace to `type:NAME`.
fn qualified(holder: String, server: &Server) -> String {
    match (holder.strip_prefix("type:"), &server.target().namespace) {
        (Some(name), Some(namespace)) if !name.contains('/') => format!("type:{namespace}/{name}"),
        _ => holder,
    }
}

async fn remove(holder: &str, server: &Server) -> Result<(), Failure> {
    let none = || Some("none".to_owned());
    let resources = AllowanceUpdate {
        holder: holder.to_owned(),
        gpu: none(),
        cpu_hours: none(),
        memory_gib_hours: none(),
        gpu_hours: none(),
        ..AllowanceUpdate::default()
    };
    let all = AllowanceUpdate {
        model_usd: none(),
        model_tokens: none(),
        model_rate: none(),
        ..resources.clone()
    };
    match server.request(routes::AllowanceSet.json(&all)).await {
        // Older servers refuse the fields of model limits.
        Err(e) if e.reason() == Some(Reason::Invalid) => {
            server
                .request(routes::AllowanceSet.json(&resources))
                .await?
        }
        removed => removed?,
    };
    Ok(())
}

/// A cell is empty unless the holder has that limit, or has used tokens.
fn model_cells(it: &AllowanceView) -> [String; 3] {
    let count = |tokens: f64| human::count(tokens as u64);
    let cell =
        |used: String, limit: Option<String>| match limit.is_some() || it.model_tokens.used > 0.0 {
            true => with_limit(used, limit),
            false => String::new(),
        };
    [
        cell(
            total_cost(it.model_usd.used, it.unknown_cost_calls),
            it.model_usd.limit.map(dollars),
        ),
        cell(
            count(it.model_tokens.used),
            it.model_tokens.limit.map(count),
        ),
        it.model_rate
            .map(|rate| format!("{rate}/min"))
            .unwrap_or_default(),
    ]
}

fn table(items: Vec<AllowanceView>) -> Table {
    let mut table = Table::new([
        ("holder", Column::Whole),
        ("gpus", Column::Whole),
        ("cpu hours", Column::Whole),
        ("memory gib hours", Column::Whole),
        ("gpu hours", Column::Whole),
        ("model cost", Column::IfUsed),
        ("model tokens", Column::IfUsed),
        ("model rate", Column::IfUsed),
        ("state", Column::Whole),
    ]);
    for it in items {
        let state = if it.exhausted { "used up" } else { "available" };
        let is_type = it.holder.starts_with("type:");
        let amounts = [&it.gpu, &it.cpu_hours, &it.memory_gib_hours, &it.gpu_hours];
        let amounts = amounts.map(|amount| match is_type {
            true => String::new(),
            false => amount.to_string(),
        });
        let cells = [it.holder.clone()].into_iter().chain(amounts);
        table.row(cells.chain(model_cells(&it)).chain([state.to_owned()]));
    }
    table
}

#[cfg(test)]
mod tests {
    use prism_api::{Described, LimitedAmount};

    use super::*;

    #[test]
    fn only_the_model_limits_that_are_set_have_columns() {
        let view = AllowanceView {
            model_usd: LimitedAmount {
                used: 0.0,
                limit: Some(20.0),
            },
            model_tokens: LimitedAmount::default(),
            model_rate: None,
            unknown_cost_calls: 0,
            ..AllowanceView::sample()
        };
        let text = table(vec![view]).render(None, |_| None);
        assert!(text.contains("$0.00 of $20.00"), "{text}");
        assert_eq!(text.matches("MODEL").count(), 1, "{text}");
    }
}
