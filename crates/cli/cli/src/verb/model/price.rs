//! `model price`.

use clap::Subcommand;
use prism_api::{ModelPriceBody, ModelPriceView, routes};
use prism_types::Reason;
use prism_types::model::NanoUsd;

use crate::exit::Failure;
use crate::listing::{WatchArgs, show};
use crate::output::{CliOutput, Column, Table, human};
use crate::server::Server;

/// List and override the prices of models.
#[derive(Subcommand, Debug)]
#[command(after_help = "\
Examples:
  prismctl model price ls gpt-4o
  prismctl model price set meta/llama-3:8b --input-usd 0.05 --output-usd 0.20
  prismctl model price set 'local-*' --input-usd 0 --output-usd 0
  prismctl model price rm 'local-*'

Prices are in US dollars per million tokens. A change applies to later calls.")]
pub enum PriceCommand {
    /// List the overrides and the built-in prices
    Ls {
        /// Show only the price that applies to this model
        #[arg(value_name = "MODEL")]
        only: Option<String>,
        #[command(flatten)]
        watch: WatchArgs,
    },
    /// Override the price of a model
    Set {
        /// The model's name in requests; a final * matches any text
        model: String,
        /// Dollars per million input tokens
        #[arg(long, value_name = "N", value_parser = rate)]
        input_usd: f64,
        /// Dollars per million output tokens
        #[arg(long, value_name = "N", value_parser = rate)]
        output_usd: f64,
        /// Dollars per million tokens that are read from the cache [default: --input-usd]
        #[arg(long, value_name = "N", value_parser = rate)]
        cache_read_usd: Option<f64>,
        /// Dollars per million tokens that are written to the cache [default: --input-usd]
        #[arg(long, value_name = "N", value_parser = rate)]
        cache_write_usd: Option<f64>,
    },
    /// Remove an override, so that the built-in price applies if there is one
    Rm {
        /// The name of the override
        model: String,
    },
}

fn rate(text: &str) -> Result<f64, &'static str> {
    let dollars = text.parse().ok();
    dollars
        .filter(|it| NanoUsd::from_dollars(*it).is_some())
        .ok_or("expected an amount such as 2.50")
}

pub(super) async fn run(
    command: PriceCommand,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    match command {
        PriceCommand::Ls { only, watch } => {
            let request = routes::ModelPriceList.maybe("model", only.as_ref());
            if let Some(model) = only.filter(|_| !watch.watch)
                && server.call(request.clone()).await?.items.is_empty()
            {
                return Err(Failure::internal(format!("model {model:?} has no price"))
                    .with_reason(Reason::NotFound, "")
                    .next("prismctl model price set MODEL --input-usd N --output-usd N"));
            }
            show(server, out, request, 1_000_000, watch, table).await?;
        }
        PriceCommand::Set {
            model,
            input_usd,
            output_usd,
            cache_read_usd,
            cache_write_usd,
        } => {
            let body = ModelPriceBody {
                model,
                input: input_usd,
                output: output_usd,
                cache_read: cache_read_usd,
                cache_write: cache_write_usd,
            };
            server.request(routes::ModelPriceSet.json(&body)).await?;
            out.note(&format!("set the price of {}", body.model));
        }
        PriceCommand::Rm { model } => {
            let request = routes::ModelPriceRemove.query("model", &model);
            server.request(request).await?;
            out.note(&format!("removed the price override of {model}"));
        }
    }
    Ok(())
}

/// Unlike a cost, a price keeps all its digits.
fn exact(dollars: f64) -> String {
    let cents = format!("{dollars:.2}");
    match cents.parse() == Ok(dollars) {
        true => format!("${cents}"),
        false => format!("${dollars}"),
    }
}

fn table(items: Vec<ModelPriceView>) -> Table {
    let mut table = Table::new([
        ("model", Column::Whole),
        ("input", Column::Right),
        ("output", Column::Right),
        ("cache read", Column::Right),
        ("cache write", Column::Right),
        ("source", Column::Whole),
        ("higher above", Column::IfUsed),
    ]);
    for it in items {
        let long = it.long_input_tokens.map(|n| human::plural(n, "token"));
        table.row([
            it.model,
            exact(it.input),
            exact(it.output),
            it.cache_read.map(exact).unwrap_or_default(),
            it.cache_write.map(exact).unwrap_or_default(),
            it.source,
            long.unwrap_or_default(),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_price_is_not_rounded() {
        assert_eq!([2.5, 1.875, 0.0].map(exact), ["$2.50", "$1.875", "$0.00"]);
    }
}
