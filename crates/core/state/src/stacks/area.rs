//! Loading, restoring, clock steps and namespace removal for stacks.

use prism_types::{Name, Reason, Rejection};

use crate::area::{Area, AreaChange};
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{Change, CorruptRecord, StackChange, State};

pub(crate) struct Stacks;

impl Stacks {
    pub const PREFIXES: &[Prefix] = &[Prefix::staged("stacks/")];
}

impl Area for Stacks {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        for record in records {
            StackChange::Put(record.named()?).apply(state);
        }
        Ok(())
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        let stacks = state.stacks().chain(state.removed_stacks.values());
        out.extend(stacks.map(|it| Change::Stack(StackChange::Put(Box::new(it.clone())))));
    }

    fn restore_conflicts(&self, state: &State, conflicts: &mut RestoreConflicts) {
        let first = state.stacks().next().map(|it| it.name.to_string());
        conflicts.add("stack", state.stacks.len(), first);
    }

    fn restore(&self, _: &mut RestoreBuilder, _: &State) -> Result<(), Rejection> {
        Ok(())
    }

    fn step_clock(&self, _: &mut ChangeBuilder<'_>, _: ClockStep) {}

    fn check_namespace_unused(&self, d: &ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        if let Some(stack) = d.state.stacks().find(|s| s.namespace == *name) {
            let message = format!(
                "namespace {name} still has the stack {0}; run `prismctl stack down {0}` first",
                stack.name
            );
            return Err(Rejection::retryable(Reason::WrongState, message));
        }
        Ok(())
    }

    fn remove_namespace(&self, d: &mut ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        for (_, stack) in d.state.removed_stacks.keys().filter(|key| key.0 == *name) {
            d.push(StackChange::Removed(name.clone(), stack.clone()));
        }
        Ok(())
    }
}
