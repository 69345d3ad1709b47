//! Reports when a command is silent because its node's disk is full. Output passes through a file on that
//! disk.

use std::cell::Cell;
use std::convert::Infallible;
use std::time::Duration;

use super::exec_target::ExecTarget;
use crate::output::CliOutput;
use crate::server::Server;

/// With less free than this, output may wait.
const FULL: u64 = 1 << 20;
/// After how much silence is looked, at first and at most.
const LOOK: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(60));

/// Says so once the disk is full while nothing is `heard`.
pub(super) async fn tell(
    server: &Server,
    target: ExecTarget<'_>,
    heard: &Cell<bool>,
    out: &CliOutput,
) -> Infallible {
    let (mut pause, mut told) = (LOOK.0, false);
    loop {
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(LOOK.1);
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
        ExecTarget::Sandbox(sandbox) => client.sandboxes().get(sandbox).await.ok()?.node?,
        ExecTarget::Workload { node, .. } => node?.to_owned(),
    };
    let readings = client.nodes().get(&node).await.ok()?.readings?;
    (readings.disk_total?.saturating_sub(readings.disk_used?) < FULL).then_some(node)
}
