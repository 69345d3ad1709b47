//! `sandbox pause`, `sandbox resume` and the flags of the pause policy.

use clap::Args;
use prism_api::{ApiRequest, SandboxView};
use prism_types::Millis;
use serde_json::{Value, json};

use super::create::START_TIMEOUT;
use super::human;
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
        route: ApiRequest<(), SandboxView>,
        done: &str,
        server: &Server,
        out: &CliOutput,
    ) -> Result<(), Failure> {
        let one = async |sandbox: &str| {
            let request = route.clone().at(sandbox).extra_timeout(START_TIMEOUT);
            let answer = server.request(request).await?;
            if out.format != Format::Table {
                out.doc(&answer, Table::fields)?;
            }
            out.note(&format!("{done} sandbox {sandbox}"));
            Ok(())
        };
        bulk::for_each_name(&self.sandboxes, (done, "prismctl sandbox ls"), out, one).await
    }
}

/// When a new sandbox pauses and resumes by itself.
#[derive(Args, Debug)]
pub(super) struct PolicyArgs {
    /// Pause the sandbox when its lifetime expires, instead of stopping it
    #[arg(long)]
    pause_on_timeout: bool,
    /// Pause the sandbox after this long without use, such as 5m, and resume it on any use
    #[arg(long, value_name = "DURATION", value_parser = super::lifetime)]
    pause_idle: Option<String>,
    /// Resume the paused sandbox for a command, a copy or a forwarded port
    #[arg(long)]
    wake: bool,
    /// Delete the sandbox after a pause of this length, such as 24h [default: forever]
    #[arg(long, value_name = "DURATION", value_parser = super::lifetime)]
    pause_retention: Option<String>,
}

impl PolicyArgs {
    pub(super) fn apply(&self, body: &mut Value) {
        for (field, value) in [
            ("on_timeout", self.pause_on_timeout.then_some(json!(true))),
            ("idle", self.pause_idle.as_ref().map(|time| json!(time))),
            (
                "wake",
                (self.wake || self.pause_idle.is_some()).then_some(json!(true)),
            ),
            (
                "retention",
                self.pause_retention.as_ref().map(|time| json!(time)),
            ),
        ] {
            if let Some(value) = value {
                body["pause"][field] = value;
            }
        }
    }
}

pub(super) fn add_rows(table: &mut Table, sandbox: &SandboxView) {
    for (name, value) in [
        (
            "on timeout",
            sandbox.pause_on_timeout.then(|| "pause".to_owned()),
        ),
        (
            "pauses when idle for",
            sandbox.pause_idle_ms.map(Millis).map(human::duration),
        ),
        (
            "wakes",
            sandbox.wake_on_request.then(|| "on request".to_owned()),
        ),
        (
            "pause retention",
            sandbox.pause_retention_ms.map(Millis).map(human::duration),
        ),
        ("paused", sandbox.paused_at.map(human::timestamp)),
        ("kept until", sandbox.paused_until.map(human::timestamp)),
    ] {
        if let Some(value) = value {
            table.row([name, &value]);
        }
    }
}
