//! `calls` and `model`: metered model calls, their budgets and the prices of models.

pub mod amounts;
mod budget;
mod call_table;
pub mod calls;
mod price;

use clap::Subcommand;

pub use budget::{limit_update, metered_summary, set_limits};
pub use price::PriceCommand;

use crate::exit::{CliResult, Exit};
use crate::output::CliOutput;
use crate::server::Server;

/// Manage the budgets of model calls and the prices of models.
#[derive(Subcommand, Debug)]
pub enum ModelCommand {
    /// Show or change the model budget of a job, sweep, sandbox, workload or agent
    Budget(budget::ModelBudgetArgs),
    /// List and override the prices of models
    #[command(subcommand)]
    Price(price::PriceCommand),
}

impl ModelCommand {
    /// Whether the subcommand modifies state.
    pub fn changes(&self) -> bool {
        match self {
            Self::Budget(args) => args.update().is_some(),
            Self::Price(command) => !matches!(command, price::PriceCommand::Ls { .. }),
        }
    }

    /// The job that the command would use if it refers to a local run.
    pub fn job(&self) -> Option<&str> {
        match self {
            Self::Budget(args) => crate::work::metered::local_job(&args.work),
            Self::Price(_) => None,
        }
    }

    /// Runs the subcommand.
    pub async fn run(self, server: &Server, out: &CliOutput) -> CliResult {
        match self {
            Self::Budget(args) => budget::run(&args, server, out).await?,
            Self::Price(command) => price::run(command, server, out).await?,
        }
        Ok(Exit::Ok)
    }
}
