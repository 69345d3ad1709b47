//! Collects the nodes' resource counters for the usage ledger. The counters are cumulative, so the
//! next round makes up for a failed one.

use std::time::Duration;

use prism_protocol::rpc;
use prism_state::{LedgerCommand, State};
use prism_types::NodeId;

use crate::Control;

const INTERVAL: Duration = Duration::from_secs(15);
const CALL_WAIT: Duration = Duration::from_secs(20);
/// The nodes whose readings share a commit. With the pause, this bounds the write rate.
const BATCH_NODES: usize = 32;
const BATCH_PAUSE: Duration = Duration::from_millis(250);
const MAX_ROWS: usize = 50_000;

/// Runs for as long as the leader does.
pub(crate) async fn run(control: Control) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        if !control.read(State::records_usage).await {
            continue;
        }
        let nodes: Vec<NodeId> = control.sessions().keys().copied().collect();
        for batch in nodes.chunks(BATCH_NODES) {
            collect(&control, batch).await;
            tokio::time::sleep(BATCH_PAUSE).await;
        }
        commit(&control, LedgerCommand::Compact { max_rows: MAX_ROWS }).await;
    }
}

async fn commit(control: &Control, command: LedgerCommand) -> bool {
    let result = control.propose(command.into(), None).await;
    result
        .inspect_err(|error| tracing::debug!(%error, "cannot update the usage ledger"))
        .is_ok()
}

async fn collect(control: &Control, nodes: &[NodeId]) {
    let calls = Vec::from_iter(nodes.iter().map(|node| (*node, rpc::ReadMeters {})));
    let (mut reports, mut receipts) = (Vec::new(), Vec::new());
    for (node, response) in control.call_nodes(calls, CALL_WAIT).await {
        let Ok(readings) = response else { continue };
        let runs = Vec::from_iter(readings.iter().filter(|it| it.is_final).map(|it| it.run));
        if !runs.is_empty() {
            receipts.push((node, rpc::ForgetMeters { runs }));
        }
        reports.push((node, readings));
    }
    if commit(control, LedgerCommand::Record(reports)).await {
        control.call_nodes(receipts, CALL_WAIT).await;
    }
}
