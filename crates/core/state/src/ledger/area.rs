//! Loading and restoring the usage ledger. It outlives namespaces, tokens and nodes.

use prism_types::{Name, Rejection};

use crate::area::{Area, AreaChange};
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{Change, CorruptRecord, LedgerChange, State};

pub(crate) struct UsageLedger;

impl UsageLedger {
    pub const PREFIXES: &[Prefix] = &[
        Prefix::backed_up("usage/"),
        Prefix::backed_up("usageaccounts/"),
        Prefix::backed_up("usageinstances/"),
        Prefix::backed_up("usagemarks/"),
    ];
}

fn all_records(state: &State) -> Vec<LedgerChange> {
    let (ledger, mut all) = (&state.ledger, Vec::new());
    for (key, amount) in &ledger.rows {
        all.push(LedgerChange::Row(Box::new(key.clone()), Some(*amount)));
    }
    for (node, marks) in &ledger.marks {
        all.push(LedgerChange::Marks(*node, marks.clone()));
    }
    for (id, removed) in &ledger.removed {
        all.push(LedgerChange::Instance(*id, Some(Box::new(removed.clone()))));
    }
    for (id, account) in &ledger.inherited {
        all.push(LedgerChange::Account(*id, Some(account.clone())));
    }
    all
}

impl Area for UsageLedger {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        for record in records {
            let change = match record.kind {
                "usage" => {
                    let (key, amount) = record.named()?;
                    LedgerChange::Row(key, Some(amount))
                }
                "usageaccounts" => LedgerChange::Account(record.id()?, Some(record.named()?)),
                "usageinstances" => LedgerChange::Instance(record.id()?, Some(record.named()?)),
                "usagemarks" => LedgerChange::Marks(record.id()?, record.named()?),
                _ => return Err(record.unknown()),
            };
            change.apply(state);
        }
        Ok(())
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        out.extend(all_records(state).into_iter().map(Change::Ledger));
    }

    fn restore_conflicts(&self, _: &State, _: &mut RestoreConflicts) {}

    /// The backup's usage replaces the target's, which may cover the same work.
    fn restore(&self, builder: &mut RestoreBuilder, target: &State) -> Result<(), Rejection> {
        for record in all_records(target) {
            if matches!(record, LedgerChange::Account(..)) {
                builder.apply(vec![record.into()]);
            } else {
                builder.discard(record.key());
            }
        }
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
