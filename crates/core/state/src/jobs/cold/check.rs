//! Verifies the indexes and totals of cold jobs against their records.

use std::collections::BTreeMap;

use prism_agents::BrokenInvariant;
use prism_cold::{ColdKeys, ColdWrites};

use super::{add_file_totals, key};
use crate::State;

impl State {
    /// Checks every cold job, and every key that is derived from one. This reads them all, so it is
    /// for tests and the simulation.
    ///
    /// # Errors
    /// Describes the first violated invariant and its subject.
    pub fn check_cold_jobs(&self) -> Result<(), BrokenInvariant> {
        let (keys, mut expected) = (&self.cold_keys, ColdWrites::default());
        for (key, value) in keys.prefix(key::RECORDS) {
            let cold = key::id_of(keys, &key).and_then(|id| self.decode_job(id, &value));
            let cold = cold.ok_or_else(|| format!("{key} cannot be read"))?;
            if self.jobs.contains_key(&cold.id()) {
                return Err(BrokenInvariant(format!(
                    "{}: it is both cold and resident",
                    cold.id()
                )));
            }
            if cold.owner.as_ref() != self.owner(cold.id().0) {
                return Err(BrokenInvariant(format!(
                    "{}: it is listed under another owner",
                    cold.id()
                )));
            }
            self.check_job(&cold.job)?;
            expected.add(cold.entry());
        }
        let mut expected = expected.finish(|_| 0);
        add_file_totals(&ColdKeys::default(), &mut expected);
        let mut expected = BTreeMap::from_iter(expected);
        for (key, value) in keys.prefix(key::ALL) {
            if expected.remove(&key) != Some(Some(value)) {
                return Err(BrokenInvariant(format!(
                    "{key:?} does not follow from the cold jobs"
                )));
            }
        }
        if let Some((key, _)) = expected.first_key_value() {
            return Err(BrokenInvariant(format!("{key:?} is missing")));
        }
        let idle = self.resident_jobs().filter(|job| self.may_cool(job));
        let idle = idle.filter_map(|job| Some((job.record.finished?, job.id())));
        match self.index.jobs.idle == idle.collect() {
            true => Ok(()),
            false => Err(BrokenInvariant(
                "the index of idle jobs does not match the jobs".to_owned(),
            )),
        }
    }
}
