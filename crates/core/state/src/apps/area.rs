//! Loading, restoring, clock steps and namespace removal for apps.

use prism_types::{Name, Rejection};

use crate::area::{Area, AreaChange};
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{AppChange, Change, CorruptRecord, State};

/// An app exists only with its main workload, which already blocks restores and namespace removal.
pub(crate) struct Apps;

impl Apps {
    pub const PREFIXES: &[Prefix] = &[Prefix::staged("apps/")];
}

impl Area for Apps {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        for record in records {
            AppChange::Put(record.named()?).apply(state);
        }
        Ok(())
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        out.extend(
            state
                .apps()
                .map(|it| Change::App(AppChange::Put(Box::new(it.clone())))),
        );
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
