//! Loading, restoring, clock steps and namespace removal for other clusters.

use prism_types::{Name, Reason, Rejection};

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
        Prefix::staged("sent-services/"),
    ];
}

impl Area for Federation {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        for record in records {
            let change = match record.kind {
                "clusters" => FederationChange::Cluster(record.named()?),
                "remote-jobs" => FederationChange::Copy(record.named()?),
                "sent-services" => FederationChange::Service(record.named()?),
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

    fn check_namespace_unused(&self, d: &ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        let Some(sent) = d.state.sent_services().find(|it| it.namespace == *name) else {
            return Ok(());
        };
        let message = format!(
            "namespace {name} has {sent} on cluster {}; remove it first",
            sent.cluster
        );
        Err(Rejection::new(Reason::Conflict, message))
    }

    fn remove_namespace(&self, d: &mut ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        super::decide::forget_services(d, |it| it.namespace == *name);
        Ok(())
    }
}
