//! Loading, restoring, clock steps and namespace removal for templates.

use prism_types::{Name, Rejection};

use crate::area::{Area, AreaChange};
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{Change, CorruptRecord, State, TemplateChange};

pub(crate) struct Templates;

impl Templates {
    pub const PREFIXES: &[Prefix] = &[Prefix::staged("templates/")];
}

impl Area for Templates {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        for record in records {
            TemplateChange::Put(record.named()?).apply(state);
        }
        Ok(())
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        let templates = state.templates.values();
        out.extend(templates.map(|it| Change::Template(TemplateChange::Put(Box::new(it.clone())))));
    }

    fn restore_conflicts(&self, state: &State, conflicts: &mut RestoreConflicts) {
        let first = state
            .templates
            .values()
            .next()
            .map(|it| it.name.to_string());
        conflicts.add("template", state.templates.len(), first);
    }

    fn restore(&self, _: &mut RestoreBuilder, _: &State) -> Result<(), Rejection> {
        Ok(())
    }

    fn step_clock(&self, _: &mut ChangeBuilder<'_>, _: ClockStep) {}

    fn check_namespace_unused(&self, _: &ChangeBuilder<'_>, _: &Name) -> Result<(), Rejection> {
        Ok(())
    }

    fn remove_namespace(&self, d: &mut ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        let state = d.state;
        let templates = state.templates(name);
        d.changes
            .extend(templates.map(|it| {
                Change::Template(TemplateChange::Removed(name.clone(), it.name.clone()))
            }));
        Ok(())
    }
}
