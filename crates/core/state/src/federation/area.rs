//! Loading, restoring, clock steps and namespace removal for other clusters.

use prism_types::{Name, Rejection};

use crate::area::{Area, AreaChange};
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{Change, CorruptRecord, FederationChange, State};

pub(crate) struct Federation;

impl Federation {
    pub const PREFIXES: &[Prefix] = &[
        Prefix::backed_up("clusters/"),
        Prefix::staged("remote-jobs/"),
    ];
}

impl Area for Federation {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        for record in records {
            let change = match record.kind {
                "clusters" => FederationChange::Cluster(record.named()?),
                "remote-jobs" => FederationChange::Copy(record.named()?),
                _ => return Err(record.unknown()),
            };
            change.apply(state);
        }
        Ok(())
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        out.extend(state.federation.changes());
    }

    fn restore_conflicts(&self, _: &State, _: &mut RestoreConflicts) {}

    fn restore(&self, _: &mut RestoreBuilder, _: &State) -> Result<(), Rejection> {
        Ok(())
    }

    fn step_clock(&self, _: &mut ChangeBuilder<'_>, _: ClockStep) {}

    fn check_namespace_unused(&self, _: &ChangeBuilder<'_>, _: &Name) -> Result<(), Rejection> {
        Ok(())
    }

    fn remove_namespace(&self, _: &mut ChangeBuilder<'_>, _: &Name) -> Result<(), Rejection> {
        Ok(())
    }
}
