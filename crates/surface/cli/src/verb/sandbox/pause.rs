//! `sandbox pause` and `sandbox resume`.

use clap::Args;
use prism_api::Op;
use prism_client::RawRequest;

use super::create::START_MAX;
use crate::bulk;
use crate::exit::Failure;
use crate::output::{CliOutput, Format, Table};
use crate::server::Server;

/// The sandboxes to pause or resume.
#[derive(Args, Debug)]
pub struct PauseArgs {
    /// Sandbox IDs or names
    #[arg(required = true)]
    pub(super) sandboxes: Vec<String>,
}

impl PauseArgs {
    pub(super) async fn run(
        &self,
        op: Op,
        done: &str,
        server: &Server,
        out: &CliOutput,
    ) -> Result<(), Failure> {
        let one = async |sandbox: &str| {
            let request = RawRequest::new(op).at(sandbox).patient(START_MAX);
            let answer = server.ask(request).await?;
            if out.format != Format::Table {
                out.doc(&answer, Table::fields)?;
            }
            out.note(&format!("{done} sandbox {sandbox}"));
            Ok(())
        };
        bulk::each(&self.sandboxes, (done, "prismctl sandbox ls"), out, one).await
    }
}
