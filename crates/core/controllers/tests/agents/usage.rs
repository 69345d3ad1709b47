//! Tests that agents' processes appear in the usage ledger.

use prism_state::{LedgerCommand, WorkKind};
use prism_types::metering::{MeterReading, MeteredRun};

use super::*;

#[test]
fn a_process_is_charged_as_an_agent() {
    let mut cluster = TestCluster::with_agent("");
    let (id, node) = (cluster.process().id, cluster.process().node.unwrap());
    let run = MeteredRun::Instance {
        id,
        started: cluster.now,
    };
    let report = RunReport {
        cpu_us: 700,
        ..exit(0, StopCause::None)
    };
    let readings = vec![MeterReading::at_exit(run, &report)];
    cluster.run(Command::Ledger(LedgerCommand::Record(vec![(
        node, readings,
    )])));
    let rows = cluster.state.usage_rows();
    let rows = Vec::from_iter(rows.map(|(key, row)| (key.kind, row.cpu_us)));
    assert_eq!(rows, [(WorkKind::Agent, 700)]);
}
