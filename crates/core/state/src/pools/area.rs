//! Loading, restoring, clock steps and namespace removal for pools.

use prism_types::{Name, Reason, Rejection};

use crate::area::{Area, AreaChange};
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{Change, CorruptRecord, PoolChange, State};

pub(crate) struct Pools;

impl Pools {
    pub const PREFIXES: &[Prefix] = &[Prefix::backed_up("pools/"), Prefix::local("machines/")];
}

impl Area for Pools {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        for record in records {
            let change = match record.kind {
                "pools" => PoolChange::Pool(record.named()?),
                "machines" => PoolChange::Machine(record.named()?),
                _ => return Err(record.unknown()),
            };
            change.apply(state);
        }
        Ok(())
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        out.extend(state.pools.changes());
    }

    fn restore_conflicts(&self, state: &State, conflicts: &mut RestoreConflicts) {
        let first = state.pools().next().map(|it| it.spec.name.to_string());
        conflicts.add("pool", state.pools().len(), first);
    }

    fn restore(&self, builder: &mut RestoreBuilder, _: &State) -> Result<(), Rejection> {
        builder.apply(super::decide::after_restore(&builder.state, builder.now));
        Ok(())
    }

    fn step_clock(&self, d: &mut ChangeBuilder<'_>, step: ClockStep) {
        if let ClockStep::By(by) = step {
            super::decide::step_clock(d, by);
        }
    }

    fn check_namespace_unused(&self, d: &ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        if let Some(pool) = d.state.pool_using_secret(name, |_| true) {
            let message = format!(
                "namespace {name} holds the secrets of pool {}; change or remove the pool first",
                pool.spec.name
            );
            return Err(Rejection::new(Reason::WrongState, message));
        }
        Ok(())
    }

    fn remove_namespace(&self, _: &mut ChangeBuilder<'_>, _: &Name) -> Result<(), Rejection> {
        Ok(())
    }
}
