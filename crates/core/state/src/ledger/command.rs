//! Commands on the usage ledger.

use prism_types::metering::MeterReading;
use prism_types::{NodeId, Rejection};

use crate::access::audit::AuditSubject;
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::{Reply, State, Subject};

/// A command on the usage ledger. It has no effect in older data formats.
#[derive(Clone, Debug)]
pub enum LedgerCommand {
    /// Adds the usage since each run's previous reading. Lists each node once.
    Record(Vec<(NodeId, Vec<MeterReading>)>),
    /// Merges old rows and removes obsolete records. Monthly totals do not change.
    Compact {
        /// Above this many rows, recent days are merged too, and then nodes.
        max_rows: usize,
    },
}

impl AreaCommand for LedgerCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        match self {
            _ if !d.state.records_usage() => {}
            Self::Record(reports) => super::charge::record(d, reports),
            Self::Compact { max_rows } => {
                super::compact::merge_rows(d, *max_rows);
                super::compact::remove_obsolete(d);
            }
        }
        Ok(Reply::Ok)
    }

    fn audit_subject(&self, _: &State) -> AuditSubject {
        (Subject::Cluster, None)
    }
}
