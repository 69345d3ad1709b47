//! Moves finished jobs and idle agents out of memory (cooling), and back (warming).
//!
//! Every read of the state also sees cold records, and [`State::warm_changed`] warms those that a
//! decision changes. Other areas therefore never ask where a record is.

pub(crate) mod area;
pub(crate) mod change;
pub(crate) mod command;
mod moves;
mod warming;
pub(crate) mod work;

use std::sync::Arc;

use prism_cold::{ColdKeys, ColdSource};

use crate::{CorruptRecord, State};

impl State {
    /// Reads cold records from `source`, which must have every change that was applied so far.
    pub fn attach_cold(&mut self, source: Arc<dyn ColdSource>) {
        self.agents.cold_keys_mut().rebase(Arc::clone(&source));
        self.cold_keys.rebase(source);
        self.release_cold();
    }

    /// Drops the cold records that reads have decoded.
    pub fn release_cold(&mut self) {
        self.cold_jobs.clear();
        self.cold_work.clear();
        self.agents.release_cold();
    }

    /// The first cold key that could not be read. After it, any record may wrongly seem absent.
    pub fn cold_fault(&self) -> Option<CorruptRecord> {
        let fault = self.cold_maps().into_iter().find_map(ColdKeys::fault)?;
        Some(crate::codec::corrupt(fault.key.as_bytes(), &fault.why))
    }

    /// The number of cold keys that this state and its clones have read.
    pub fn cold_reads(&self) -> u64 {
        self.cold_maps().into_iter().map(ColdKeys::reads).sum()
    }

    fn cold_maps(&self) -> [&ColdKeys; 2] {
        [self.agents.cold_keys(), &self.cold_keys]
    }

    fn cold_total(&self, key: &str) -> u64 {
        match key.starts_with(prism_agents::COLD_AGENT_KEYS_PREFIX) {
            true => self.agents.cold_keys().total(key),
            false => self.cold_keys.total(key),
        }
    }

    fn write_cold<'a>(&mut self, writes: impl Iterator<Item = (&'a str, Option<&'a [u8]>)>) {
        let agent_keys = self.agents.cold_keys_mut();
        for (key, value) in writes {
            match key.starts_with(prism_agents::COLD_AGENT_KEYS_PREFIX) {
                true => agent_keys.write(key, value),
                false => self.cold_keys.write(key, value),
            }
        }
        self.release_cold();
    }
}
