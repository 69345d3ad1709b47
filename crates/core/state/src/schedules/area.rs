//! Loading, restoring, clock steps and namespace removal for schedules.

use std::sync::Arc;

use prism_types::{Name, Reason, Rejection};

use crate::area::{Area, AreaChange};
use crate::codec::corrupt;
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{Change, CorruptRecord, ScheduleRecordChange, State};

pub(crate) struct Schedules;

impl Schedules {
    pub const PREFIXES: &[Prefix] = &[Prefix::staged("schedules/"), Prefix::staged("scheduled/")];
}

impl Area for Schedules {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        for record in records {
            let change = match record.kind {
                "schedules" => ScheduleRecordChange::Put(record.named()?),
                "scheduled" => ScheduleRecordChange::Spec(record.id()?, Arc::new(record.named()?)),
                _ => return Err(record.unknown()),
            };
            change.apply(state);
        }
        if let Some(id) = state.incomplete_schedule() {
            return Err(corrupt(
                super::key::schedule(id).as_bytes(),
                "its record or its spec is missing",
            ));
        }
        Ok(())
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        out.extend(state.schedule_changes());
    }

    fn restore_conflicts(&self, state: &State, conflicts: &mut RestoreConflicts) {
        let first = state.schedules().next().map(|it| it.name.to_string());
        conflicts.add("schedule", state.schedules.len(), first);
    }

    fn restore(&self, _: &mut RestoreBuilder, _: &State) -> Result<(), Rejection> {
        Ok(())
    }

    fn step_clock(&self, _: &mut ChangeBuilder<'_>, _: ClockStep) {}

    fn check_namespace_unused(&self, d: &ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        if let Some(schedule) = d.state.schedules().find(|s| s.namespace == *name) {
            let message = format!(
                "namespace {name} still has the schedule {}; remove the schedule first",
                schedule.name
            );
            return Err(Rejection::new(Reason::WrongState, message));
        }
        Ok(())
    }

    fn remove_namespace(&self, _: &mut ChangeBuilder<'_>, _: &Name) -> Result<(), Rejection> {
        Ok(())
    }
}
