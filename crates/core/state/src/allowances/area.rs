//! Storing, loading and restoring allowances.

use prism_types::{Name, Rejection};

use super::{AllowanceHolder, AllowanceRecord};
use crate::area::{Area, AreaChange};
use crate::codec::{delete, encode_named, put};
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{Change, CorruptRecord, DataFormat, KeyValue, State};

/// A change to an allowance.
#[derive(Clone, Debug, PartialEq)]
pub enum AllowanceChange {
    /// An allowance was set or renewed.
    Put(Box<AllowanceRecord>),
    /// A holder's limits were removed.
    Removed(AllowanceHolder),
}

impl AllowanceChange {
    fn holder(&self) -> &AllowanceHolder {
        match self {
            Self::Put(record) => &record.holder,
            Self::Removed(holder) => holder,
        }
    }
}

impl AreaChange for AllowanceChange {
    fn apply(&self, state: &mut State) {
        let table = &mut state.allowances;
        if let Some(old) = table.records.remove(self.holder()) {
            table.timers.remove(&(old.renews, old.holder));
        }
        if let Self::Put(new) = self {
            table.timers.insert((new.renews, new.holder.clone()));
            table.records.insert(new.holder.clone(), (**new).clone());
        }
    }

    fn encode(&self, _: DataFormat) -> Vec<KeyValue> {
        let key = format!("allowances/{}", self.holder());
        match self {
            Self::Put(record) => put(key, encode_named(record)),
            Self::Removed(_) => delete(key),
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        None
    }
}

pub(crate) struct Allowances;

impl Allowances {
    pub const PREFIXES: &[Prefix] = &[Prefix::staged("allowances/")];
}

impl Area for Allowances {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        for record in records {
            AllowanceChange::Put(record.named()?).apply(state);
        }
        Ok(())
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        out.extend(
            state
                .allowances()
                .map(|it| Change::Allowance(AllowanceChange::Put(Box::new(it.clone())))),
        );
    }

    fn restore_conflicts(&self, state: &State, conflicts: &mut RestoreConflicts) {
        let first = state
            .allowances()
            .next()
            .map(|it| state.holder_name(&it.holder));
        conflicts.add("allowance", state.allowances.records.len(), first);
    }

    fn restore(&self, _: &mut RestoreBuilder, _: &State) -> Result<(), Rejection> {
        Ok(())
    }

    fn step_clock(&self, d: &mut ChangeBuilder<'_>, _: ClockStep) {
        super::command::renew(d);
    }

    fn check_namespace_unused(&self, _: &ChangeBuilder<'_>, _: &Name) -> Result<(), Rejection> {
        Ok(())
    }

    fn remove_namespace(&self, d: &mut ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        let state = d.state;
        for holder in state.allowances.records.keys() {
            if let AllowanceHolder::Namespace(of) | AllowanceHolder::AgentType(of, _) = holder
                && of == name
            {
                d.push(AllowanceChange::Removed(holder.clone()));
            }
        }
        Ok(())
    }
}
