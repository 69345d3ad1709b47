//! Checks the cold keys against the records, for tests and the simulation.

use prism_cold::ColdWrites;

use super::key::{COLD_AGENT_KEYS_PREFIX, COLD_RECORD_PREFIX};
use crate::{AgentTable, BrokenInvariant, ColdAgent};

impl AgentTable {
    /// Reads every cold agent, and checks its invariants, the indexes and the totals.
    ///
    /// # Errors
    /// Describes the first violation.
    pub fn check_cold(&self) -> Result<(), BrokenInvariant> {
        let keys = self.cold_keys();
        let mut expected = ColdWrites::default();
        for (key, value) in keys.prefix(COLD_RECORD_PREFIX) {
            let cold = ColdAgent::decode(&value).map_err(|it| format!("{key}: {}", it.message))?;
            if self.is_resident(cold.id()) || !cold.table().may_cool(cold.id()) {
                return Err(BrokenInvariant(format!(
                    "{key}: the agent is resident, or has to be"
                )));
            }
            self.check_records(cold.table())?;
            expected.add(cold.entry());
        }
        let mut stored = keys.prefix(COLD_AGENT_KEYS_PREFIX);
        for (key, value) in expected.finish(|_| 0) {
            let (found, bytes) = stored.next().unzip();
            if found.as_ref() != Some(&key) || bytes != value {
                return Err(BrokenInvariant(format!(
                    "{key:?} is wrong or missing; found {found:?}"
                )));
            }
        }
        match (keys.fault(), stored.next()) {
            (Some(fault), _) => Err(BrokenInvariant(fault.to_string())),
            (None, Some((key, _))) => {
                Err(BrokenInvariant(format!("{key:?} belongs to no cold agent")))
            }
            (None, None) => Ok(()),
        }
    }
}
