//! Invariant: servers at the same applied index have identical entry outcomes and store contents.

use std::collections::BTreeMap;

use prism_store::{KeyRange, Table};

use super::CheckResult;
use crate::log::ServerId;
use crate::rng::fold;

/// Number of entries between comparisons of the full tables.
const FULL_CHECK_INTERVAL: u64 = 24;

/// Digests of entry outcomes and of full tables, by log index.
#[derive(Debug, Default)]
pub struct Replicas {
    outcomes: BTreeMap<u64, u64>,
    check_table: BTreeMap<u64, u64>,
}

impl Replicas {
    /// Checks a server's digest of all entries and outcomes up to `index` against the other servers.
    pub fn check_applied(
        &mut self,
        server: ServerId,
        index: u64,
        digest: u64,
        table: &Table,
    ) -> CheckResult {
        let known = *self.outcomes.entry(index).or_insert(digest);
        if known != digest {
            return Err(format!(
                "server {server} has another outcome at index {index} than a server before"
            ));
        }
        match index % FULL_CHECK_INTERVAL {
            0 => self.check_table(server, index, table),
            _ => Ok(()),
        }
    }

    /// Checks a server's full table at `index` against the other servers.
    pub fn check_table(&mut self, server: ServerId, index: u64, table: &Table) -> CheckResult {
        let digest = digest_of(table)?;
        let known = *self.check_table.entry(index).or_insert(digest);
        match known == digest {
            true => Ok(()),
            false => Err(format!(
                "server {server} holds another state at index {index} than a server before"
            )),
        }
    }
}

fn digest_of(table: &Table) -> Result<u64, String> {
    let all = table.range(&KeyRange::all(), None, usize::MAX);
    let all = all.map_err(|e| e.to_string())?;
    let mut digest = fold(table.fence().0, &table.revision().0.to_le_bytes());
    for item in &all.items {
        digest = fold(fold(digest, &item.key), &item.value);
        digest = fold(digest, &item.revision.0.to_le_bytes());
    }
    Ok(digest)
}
