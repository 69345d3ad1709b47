//! Loading and restoring the records of metered model calls. Usage outlives its namespace, and the
//! records of work are removed with that work.

use std::collections::BTreeMap;

use prism_types::{Name, Rejection};

use crate::area::{Area, AreaChange};
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{Change, CorruptRecord, ModelChange, State};

pub(crate) struct Models;

impl Models {
    pub const PREFIXES: &[Prefix] = &[
        Prefix::staged("modelbudgets/"),
        Prefix::backed_up("modelmarks/"),
        Prefix::backed_up("modelowners/"),
        Prefix::staged("modelprices/"),
        Prefix::backed_up("modeltypes/"),
        Prefix::backed_up("modelusage/"),
        Prefix::staged("modelwork/"),
    ];
}

fn changes_of<K: Clone, V: Clone>(
    records: &BTreeMap<K, V>,
    change: fn(K, Option<Box<V>>) -> ModelChange,
) -> impl Iterator<Item = ModelChange> {
    records
        .iter()
        .map(move |(key, value)| change(key.clone(), Some(Box::new(value.clone()))))
}

fn all_records(state: &State) -> impl Iterator<Item = ModelChange> {
    let table = &state.models;
    changes_of(&table.rows, |key, it| ModelChange::Row(Box::new(key), it))
        .chain(changes_of(&table.work, ModelChange::WorkTotal))
        .chain(changes_of(&table.types, ModelChange::TypeTotal))
        .chain(changes_of(&table.budgets, ModelChange::Budget))
        .chain(changes_of(&table.prices, ModelChange::Price))
        .chain(changes_of(&table.marks, ModelChange::Mark))
        .chain(changes_of(&table.owners, ModelChange::Owner))
}

impl Area for Models {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        for record in records {
            let change = match record.kind {
                "modelbudgets" => ModelChange::Budget(record.id()?, Some(record.named()?)),
                "modelmarks" => ModelChange::Mark(record.id()?, Some(record.named()?)),
                "modelowners" => ModelChange::Owner(record.id()?, Some(record.named()?)),
                "modelprices" => ModelChange::Price(record.rest.to_owned(), Some(record.named()?)),
                "modeltypes" => {
                    let (key, total) = record.named()?;
                    ModelChange::TypeTotal(key, Some(total))
                }
                "modelusage" => {
                    let (key, spent) = record.named()?;
                    ModelChange::Row(key, Some(spent))
                }
                "modelwork" => ModelChange::WorkTotal(record.id()?, Some(record.named()?)),
                _ => return Err(record.unknown()),
            };
            change.apply(state);
        }
        Ok(())
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        out.extend(all_records(state).map(Change::Model));
    }

    fn restore_conflicts(&self, state: &State, conflicts: &mut RestoreConflicts) {
        let prices = &state.models.prices;
        conflicts.add("model price", prices.len(), prices.keys().next().cloned());
    }

    /// The backup's usage replaces the target's, which may cover the same work. Final marks are
    /// dropped, because they could make the restore's last commit too large.
    fn restore(&self, builder: &mut RestoreBuilder, target: &State) -> Result<(), Rejection> {
        for record in all_records(target) {
            builder.discard(record.key());
        }
        let marks = builder.state.models.marks.iter();
        let removals = marks
            .filter(|(_, mark)| mark.is_final)
            .map(|(id, _)| Change::Model(ModelChange::Mark(*id, None)))
            .collect();
        builder.apply(removals);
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
