//! `sandbox update`.

use clap::Args;
use prism_api::{SandboxUpdate, routes};

use crate::attach_args::network;
use crate::exit::Failure;
use crate::output::CliOutput;
use crate::server::Server;

/// The settings to change.
#[derive(Args, Debug)]
pub struct UpdateArgs {
    /// Sandbox ID or name
    pub(super) sandbox: String,
    /// Replace all network rules; `none` blocks outgoing connections, except to model APIs and the hosts of secrets
    #[arg(long, value_delimiter = ',', value_name = "WHERE", value_parser = network)]
    #[arg(required_unless_present = "pause_retention")]
    network: Option<Vec<String>>,
    /// Delete the sandbox after a pause of this length, such as 24h, or `forever` to keep it
    #[arg(long, value_name = "DURATION", value_parser = super::lifetime)]
    pause_retention: Option<String>,
}

pub(super) async fn run(args: UpdateArgs, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let body = SandboxUpdate {
        network: args
            .network
            .map(|rules| if rules == ["none"] { Vec::new() } else { rules }),
        pause_retention: args.pause_retention,
    };
    let request = routes::SandboxUpdate.at(args.sandbox);
    let (view, response) = server.fetch(request.json(&body)).await?;
    out.doc(&response, || super::fields(&view, super::now()))?;
    if body.network.as_ref().is_some_and(Vec::is_empty) {
        let id = view.id.to_string();
        // An older server has no model APIs.
        let budget = server.call(routes::ModelBudgetGet.at(&id)).await;
        if budget.is_ok_and(|it| it.has_model_apis) {
            out.note(&format!("this sandbox can still call its `model_apis`; to stop that too, run: prismctl sandbox stop {id}"));
        }
    }
    Ok(())
}
