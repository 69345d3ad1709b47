//! Invariant: all servers apply the same entry at each index, and committed entries never change.

use std::collections::BTreeMap;

use super::CheckResult;
use crate::log::{Entry, ServerId};

/// The digest of the committed entry at each index.
#[derive(Debug, Default)]
pub struct Entries(BTreeMap<u64, u64>);

impl Entries {
    /// Records that a server applied an entry. Returns `true` if it is the first server to do so.
    pub fn record_applied(
        &mut self,
        server: ServerId,
        index: u64,
        entry: &Entry,
    ) -> Result<bool, String> {
        match self.0.get(&index) {
            None => {
                self.0.insert(index, entry.digest);
                Ok(true)
            }
            Some(known) if *known == entry.digest => Ok(false),
            Some(_) => Err(format!(
                "server {server} applies another entry at index {index} (of term {}) than was applied there before",
                entry.term
            )),
        }
    }

    /// Index of the last committed entry.
    pub fn last(&self) -> u64 {
        self.0.last_key_value().map_or(0, |(index, _)| *index)
    }

    /// Checks that a restarted or replaced server is not ahead of the last committed entry.
    pub fn check_committed(&self, index: u64) -> CheckResult {
        match index <= self.last() {
            true => Ok(()),
            false => Err(format!("index {index} is applied, and never was committed")),
        }
    }
}
