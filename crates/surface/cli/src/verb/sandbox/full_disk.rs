//! Reports when a command is silent because its node's disk is full. Output passes through a file on that
//! disk.

use std::cell::Cell;
use std::convert::Infallible;

use super::exec_target::ExecTarget;
use prism_api::routes;
use prism_types::Backoff;

use crate::output::CliOutput;
use crate::server::Server;

/// With less free than this, output may wait.
const FULL: u64 = 1 << 20;
/// Delays between disk checks while a command prints nothing.
const POLL_BACKOFF: Backoff = Backoff::from_millis(2_000, 60_000);

/// Says so once the disk is full while nothing is `heard`.
pub(super) async fn tell(
    server: &Server,
    target: ExecTarget<'_>,
    heard: &Cell<bool>,
    out: &CliOutput,
) -> Infallible {
    let (mut pause, mut told) = (POLL_BACKOFF.first, false);
    loop {
        tokio::time::sleep(pause).await;
        pause = POLL_BACKOFF.after(pause);
        if heard.replace(false) {
            told = false;
        } else if !told && let Some(node) = full_node(server, target).await {
            out.note(&format!(
                "the data disk of node {node} is full or over quota: the command's output and exit status are delayed until space is freed"
            ));
            told = true;
        }
    }
}

/// The command's node, if its disk is full. A server that does not say leaves the note out.
pub(super) async fn full_node(server: &Server, target: ExecTarget<'_>) -> Option<String> {
    let client = server.client();
    let node = match target {
        ExecTarget::Sandbox(sandbox) => {
            client
                .call(routes::SandboxGet.at(sandbox))
                .await
                .ok()?
                .node?
        }
        ExecTarget::Workload { node, .. } => node?.to_owned(),
    };
    let readings = client
        .call(routes::NodeGet.at(&node))
        .await
        .ok()?
        .readings?;
    (readings.disk_total?.saturating_sub(readings.disk_used?) < FULL).then_some(node)
}
