//! Invariant: a read reflects everything acknowledged or read before it began. A watch delivers every commit exactly once, in
//! order.

use std::collections::BTreeMap;
use std::ops::Bound;

use prism_store::{Change, Commit, Revision, Table};

use super::CheckResult;
use crate::rng::fold;

/// The key prefix that simulated clients watch.
pub const WATCHED_PREFIX: &[u8] = b"jobs/";

/// The highest revision that any client has observed, and a digest of each watched commit.
#[derive(Debug, Default)]
pub struct Reads {
    floor: u64,
    commits: BTreeMap<u64, u64>,
}

fn digest(changes: &[Change]) -> u64 {
    changes.iter().fold(0, |d, change| {
        let value = change.value.as_deref().unwrap_or(b"-");
        fold(fold(d, &change.key), value)
    })
}

impl Reads {
    /// The lowest revision that a read starting now may return.
    pub fn min_revision(&self) -> u64 {
        self.floor
    }

    /// Records that a client observed `revision`.
    pub fn observe(&mut self, revision: u64) {
        self.floor = self.floor.max(revision);
    }

    /// Checks that a read returned at least `floor`, the minimum revision when it started.
    pub fn check_read(&mut self, floor: u64, revision: u64) -> CheckResult {
        if revision < floor {
            return Err(format!(
                "a read shows revision {revision}, and {floor} was seen before it began"
            ));
        }
        self.observe(revision);
        Ok(())
    }

    /// Records a revision when the first server commits it.
    pub fn record_commit(&mut self, revision: Revision, table: &Table) -> CheckResult {
        let before = Revision(revision.0 - 1);
        let (found, _) = table
            .commits_after(WATCHED_PREFIX, before, 1)
            .map_err(|e| e.to_string())?;
        if let Some(commit) = found.first() {
            self.commits.insert(revision.0, digest(&commit.changes));
        }
        Ok(())
    }

    /// Checks that a watch advancing from `after` to `through` received exactly the commits in that range.
    pub fn check_watch(&self, after: u64, commits: &[Commit], through: u64) -> CheckResult {
        let between = || (Bound::Excluded(after), Bound::Included(through));
        let expected = self.commits.range(between());
        let received = commits.iter().map(|c| (c.revision.0, digest(&c.changes)));
        match expected.map(|(r, d)| (*r, *d)).eq(received) {
            true => Ok(()),
            false => Err(format!(
                "a watch from revision {after} to {through} was not given each commit once: {} of {}",
                commits.len(),
                self.commits.range(between()).count()
            )),
        }
    }
}
