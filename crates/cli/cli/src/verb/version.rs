//! `version`: prints the version of this program and of the selected server.

use std::time::Duration;

use clap::Args;
use prism_api::routes;
use serde_json::json;

use crate::exit::{CliResult, Exit, Failure};
use crate::output::{CliOutput, Table};
use crate::server::Server;
use crate::settings::Globals;

/// The default wait for the server, which the client's version should not suffer from.
const SERVER_WAIT: Duration = Duration::from_secs(3);

/// Print the versions of this client and of the server.
#[derive(Args, Debug)]
pub struct VersionArgs {
    /// Do not contact a server
    #[arg(long)]
    client: bool,
}

/// Prints the versions. A server that does not answer is not a failure.
///
/// # Errors
/// If the output cannot be written.
pub async fn run(args: &VersionArgs, globals: &Globals, out: &CliOutput) -> CliResult {
    let server = match args.client {
        true => Ok(None),
        false => server_version(globals, out).await,
    };
    let (client, found) = (
        env!("CARGO_PKG_VERSION"),
        server.as_ref().ok().and_then(Option::as_ref),
    );
    let document = json!({
        "client": {"version": client},
        "server": found.map(|(version, address)| json!({"version": version, "address": address})),
    });
    out.doc(&document, || {
        let mut table = Table::fields();
        table.row(["client", client]);
        if let Some((version, address)) = found {
            table.row_uncut(["server", &format!("{version} at {address}")]);
        }
        table
    })?;
    if let Err(why) = server {
        out.note(&format!(
            "the server's version is unknown: {}",
            why.message()
        ));
    }
    Ok(Exit::Ok)
}

/// The server's version and address, or `None` if no server is configured.
async fn server_version(
    globals: &Globals,
    out: &CliOutput,
) -> Result<Option<(String, String)>, Failure> {
    let Some(target) = globals.target()? else {
        return Ok(None);
    };
    let wait = globals
        .timeout
        .map_or(SERVER_WAIT, |_| globals.request_timeout());
    let server = Server::new(&target, wait, out)?;
    // This route needs neither a token nor a leader.
    let health = tokio::time::timeout(wait, server.call(routes::Health.flag("always", true)));
    let silence = |_| Failure::internal(format!("{} did not answer", server.address()));
    let version = health.await.map_err(silence)??.version;
    Ok(Some((version, server.address().to_owned())))
}
