//! Loading the cold keys. The areas of jobs and agents handle the records in them.

use prism_types::{Name, Rejection};

use crate::area::Area;
use crate::codec::corrupt;
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{Change, ColdChange, CorruptRecord, State};

pub(crate) struct ColdRecords;

impl ColdRecords {
    pub const PREFIXES: &[Prefix] = &[Prefix::staged(prism_cold::COLD_PREFIX).read_on_demand()];
}

impl Area for ColdRecords {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        let mut writes = Vec::new();
        for record in records {
            let key = str::from_utf8(record.key).map_err(|e| corrupt(record.key, e))?;
            writes.push((key, Some(record.value)));
        }
        state.write_cold(writes.into_iter());
        Ok(())
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        let recent = state.cold_maps().into_iter().flat_map(|it| it.recent());
        let writes = recent.map(|(key, value)| (key.to_owned(), value.map(Vec::from)));
        out.push(ColdChange::Keys(writes.collect()).into());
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
