//! A deterministic in-memory map that keeps current values and a window of recent revisions.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use prism_types::Fence;
use serde::{Deserialize, Serialize};

use crate::entry::{TableEntry, Version};
use crate::flush::backlog_cost;
use crate::gaps::KnownGaps;
use crate::{Batch, Change, Commit, DiskView, Key, Revision, StoreError, Value, is_disk_key};

/// Limits on the history that a table retains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryLimits {
    /// Maximum number of revisions.
    pub revisions: usize,
    /// Maximum bytes of keys, new values and replaced values.
    pub bytes: usize,
}

impl Default for HistoryLimits {
    fn default() -> Self {
        Self {
            revisions: 4096,
            bytes: 8 * 1024 * 1024,
        }
    }
}

/// Why a table rejected a command. All replicas reach the same result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TableRejection {
    /// The fencing token does not match the latest one, given here.
    Fenced(Fence),
    /// The revision is newer than the latest one, given here.
    Ahead(Revision),
}

impl TableRejection {
    /// Converts to a store error, given the caller's fencing token and revision.
    pub fn into_error(self, given: Fence, requested: Revision) -> StoreError {
        match self {
            Self::Fenced(latest) => StoreError::Fenced { given, latest },
            Self::Ahead(latest) => StoreError::Ahead { requested, latest },
        }
    }
}

/// A retained commit and the versions it replaced (`None` for keys that were not in memory). Old
/// versions are stored only here, as a chain through the commits, so dropping a commit frees them.
#[derive(Debug)]
struct RetainedCommit {
    commit: Commit,
    replaced: ReplacedVersions,
    cost: usize,
}

/// The versions that a commit replaced, in order. The common single-change case needs no
/// allocation.
#[derive(Debug)]
enum ReplacedVersions {
    One(Option<Version>),
    Many(Vec<Option<Version>>),
}

impl ReplacedVersions {
    fn new(changes: usize) -> Self {
        match changes {
            1 => Self::One(None),
            n => Self::Many(Vec::with_capacity(n)),
        }
    }

    fn push(&mut self, before: Option<Version>) {
        match self {
            Self::One(one) => *one = before,
            Self::Many(all) => all.push(before),
        }
    }

    fn get(&self, nth: usize) -> Option<&Version> {
        match self {
            Self::One(one) => one.as_ref().filter(|_| nth == 0),
            Self::Many(all) => all.get(nth)?.as_ref(),
        }
    }
}

/// Estimated overhead of one change in bytes.
const CHANGE_COST: usize = 128;

/// The versioned map.
#[derive(Debug)]
pub struct Table {
    /// Latest version of every key in memory. A tombstone remains while any retained revision can
    /// see the old value, or the database may hold it.
    pub(crate) entries: BTreeSet<TableEntry>,
    /// Number of keys in memory, excluding tombstones.
    pub(crate) live: usize,
    /// The disk keys at a revision that is no newer than `floor`, except during a replay.
    pub(crate) disk: Option<Arc<dyn DiskView>>,
    /// Whether disk keys are flushed. Otherwise they are like all other keys.
    pub(crate) is_flushed: bool,
    /// Cost of the changes to disk keys between the database's revision and `floor`.
    pub(crate) backlog: usize,
    pub(crate) gaps: Arc<KnownGaps>,
    /// Distinguishes this table from one that replaces it.
    pub(crate) identity: u64,
    history: VecDeque<RetainedCommit>,
    history_bytes: usize,
    revision: u64,
    floor: u64,
    fence: u64,
    window: HistoryLimits,
    pub(crate) pins: Vec<u64>,
}

impl Table {
    /// An empty table.
    pub fn new(window: HistoryLimits) -> Self {
        static NEXT_IDENTITY: AtomicU64 = AtomicU64::new(0);
        Self {
            entries: BTreeSet::new(),
            live: 0,
            disk: None,
            is_flushed: false,
            backlog: 0,
            gaps: Arc::default(),
            identity: NEXT_IDENTITY.fetch_add(1, Ordering::Relaxed),
            history: VecDeque::new(),
            history_bytes: 0,
            revision: 0,
            floor: 0,
            fence: 0,
            window,
            pins: Vec::new(),
        }
    }

    /// Creates a table at a revision with no history. Fill it with [`Table::load`].
    pub fn restored(window: HistoryLimits, revision: Revision, fence: Fence) -> Self {
        let mut table = Self::new(window);
        table.revision = revision.0;
        table.floor = revision.0;
        table.fence = fence.0;
        table
    }

    /// Inserts an entry from a snapshot.
    pub fn load(&mut self, key: Key, value: Value, revision: Revision) {
        self.load_version(&key, Some(&value), revision);
    }

    /// The latest revision.
    pub fn revision(&self) -> Revision {
        Revision(self.revision)
    }

    /// The oldest revision that can be read, or watched from.
    pub fn oldest(&self) -> Revision {
        Revision(self.floor)
    }

    /// Latest fencing token granted.
    pub fn fence(&self) -> Fence {
        Fence(self.fence)
    }

    /// Number of keys; see [`crate::Status::keys`].
    pub fn keys(&self) -> usize {
        self.live + self.disk.as_ref().map_or(0, |disk| disk.keys())
    }

    /// Grants the next fencing token.
    pub fn grant(&mut self) -> Fence {
        self.fence += 1;
        Fence(self.fence)
    }

    /// Applies a batch as the next revision.
    ///
    /// # Errors
    /// [`TableRejection::Fenced`] if `fence` is not the latest token. Nothing is changed.
    pub fn apply(&mut self, fence: Fence, batch: &Batch) -> Result<Revision, TableRejection> {
        if fence.0 != self.fence || fence.0 == 0 {
            return Err(TableRejection::Fenced(Fence(self.fence)));
        }
        self.revision += 1;
        let revision = self.revision;
        let mut cost = 0;
        let mut changes = merged(batch);
        let mut replaced = ReplacedVersions::new(changes.len());
        changes.retain(|change| {
            cost += change.key.len() + length(change.value.as_ref()) + CHANGE_COST;
            let Some(before) = self.set(change, revision) else {
                return false;
            };
            cost += length(before.as_ref().and_then(|before| before.value.as_ref()));
            replaced.push(before);
            true
        });
        self.history_bytes += cost;
        let commit = Commit {
            revision: Revision(revision),
            changes,
        };
        self.history.push_back(RetainedCommit {
            commit,
            replaced,
            cost,
        });
        self.trim();
        Ok(Revision(revision))
    }

    /// Sets or removes a key. Returns the replaced version, or `None` if nothing changed.
    fn set(&mut self, change: &Change, revision: u64) -> Option<Option<Version>> {
        let (key, value) = (change.key.as_bytes(), change.value.as_ref());
        let may_be_on_disk = self.disk.is_some() && is_disk_key(key);
        if may_be_on_disk && self.is_on_disk(revision) {
            return Some(None);
        }
        // Applying never reads the database, so a key that may be there gets a tombstone.
        let is_absent =
            || (self.entries.get(key)).map_or(!may_be_on_disk, TableEntry::is_tombstone);
        if value.is_none() && is_absent() {
            return None;
        }
        let replaced = self.entries.replace(TableEntry::new(key, revision, value));
        self.live += usize::from(value.is_some());
        self.live -= usize::from(replaced.as_ref().is_some_and(|old| !old.is_tombstone()));
        Some(replaced.as_ref().map(TableEntry::to_version))
    }

    /// Returns a key's version at a retained revision, or `None` if the key was not in memory then.
    pub(crate) fn version_at(&self, latest: &TableEntry, at: Revision) -> Option<Version> {
        let (key, mut version) = (latest.key(), latest.to_version());
        while version.revision > at.0 {
            let nth = usize::try_from(version.revision - self.floor - 1).ok()?;
            let retained = self.history.get(nth)?;
            let changes = &retained.commit.changes;
            let change = changes
                .binary_search_by(|c| c.key.as_bytes().cmp(key))
                .ok()?;
            version = retained.replaced.get(change)?.clone();
        }
        Some(version)
    }

    /// The commits after `after` up to `last`. Both revisions must be readable.
    pub(crate) fn commits_between(
        &self,
        after: Revision,
        last: Revision,
    ) -> impl Iterator<Item = &Commit> {
        let position = |revision: Revision| (revision.0 - self.floor) as usize;
        let retained = self.history.range(position(after)..position(last));
        retained.map(|retained| &retained.commit)
    }

    /// Discards history before `to`.
    ///
    /// # Errors
    /// [`TableRejection::Ahead`] if `to` does not exist yet.
    pub fn compact(&mut self, to: Revision) -> Result<(), TableRejection> {
        if to.0 > self.revision {
            return Err(TableRejection::Ahead(Revision(self.revision)));
        }
        self.drop_history(to.0);
        Ok(())
    }

    fn trim(&mut self) {
        while self.history.len() > self.window.revisions
            || (self.history_bytes > self.window.bytes && self.history.len() > 1)
        {
            let before = self.floor;
            self.drop_history(before + 1);
            if self.floor == before {
                return;
            }
        }
    }

    /// Advances the oldest revision to `to`, but not past a pinned revision.
    fn drop_history(&mut self, to: u64) {
        let to = self.pins.iter().fold(to, |to, pin| to.min(*pin));
        while self.floor < to {
            let Some(retained) = self.history.pop_front() else {
                break;
            };
            self.history_bytes -= retained.cost;
            self.floor = retained.commit.revision.0;
            let is_new = !self.is_on_disk(self.floor);
            for Change { key, value } in &retained.commit.changes {
                if self.is_flushed && is_disk_key(key) {
                    self.backlog += usize::from(is_new) * backlog_cost(key, value.as_ref());
                } else if value.is_none() {
                    self.drop_tombstone(key);
                }
            }
        }
    }

    /// Drops a tombstone unless the key was set again or its old value is still visible.
    fn drop_tombstone(&mut self, key: &[u8]) {
        let gone = |latest: &TableEntry| latest.is_tombstone() && latest.revision() <= self.floor;
        if self.entries.get(key).is_some_and(gone) {
            self.entries.remove(key);
        }
    }

    /// Protects the current revision from compaction until [`Table::unpin`].
    pub(crate) fn pin(&mut self) -> Revision {
        self.pins.push(self.revision);
        Revision(self.revision)
    }

    pub(crate) fn unpin(&mut self, revision: Revision) {
        if let Some(at) = self.pins.iter().position(|pin| *pin == revision.0) {
            self.pins.swap_remove(at);
        }
        self.trim();
    }

    /// Collects up to `limit` commits after `after` that match `prefix`. Scans a bounded number of
    /// revisions and also returns the last one scanned.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] if some of them are gone.
    pub fn commits_after(
        &self,
        prefix: &[u8],
        after: Revision,
        limit: usize,
    ) -> Result<(Vec<Commit>, Revision), StoreError> {
        self.check(after)?;
        let mut found = Vec::new();
        let mut seen = after;
        let skip = usize::try_from(after.0 - self.floor).unwrap_or(usize::MAX);
        for retained in self.history.iter().skip(skip) {
            if found.len() >= limit {
                break;
            }
            seen = retained.commit.revision;
            let changes = changes_with_prefix(&retained.commit.changes, prefix);
            if !changes.is_empty() {
                found.push(Commit {
                    revision: seen,
                    changes: changes.to_vec(),
                });
            }
        }
        Ok((found, seen))
    }

    /// Whether a revision can be read or watched from.
    pub(crate) fn check(&self, requested: Revision) -> Result<(), StoreError> {
        if requested.0 < self.floor {
            let oldest = Revision(self.floor);
            return Err(StoreError::Compacted { requested, oldest });
        }
        if requested.0 > self.revision {
            let latest = Revision(self.revision);
            return Err(StoreError::Ahead { requested, latest });
        }
        Ok(())
    }
}

fn length(value: Option<&Value>) -> usize {
    value.map_or(0, Value::len)
}

/// Returns a batch's final change for each key, in key order.
fn merged(batch: &Batch) -> Vec<Change> {
    let removed = batch.deletes.iter().map(|key| Change {
        key: key.clone(),
        value: None,
    });
    let set = batch.puts.iter().map(|(key, value)| Change {
        key: key.clone(),
        value: Some(value.clone()),
    });
    let mut changes = Vec::with_capacity(batch.deletes.len() + batch.puts.len());
    changes.extend(removed.chain(set));
    // The sort is stable, so the winning change of each key comes last.
    changes.sort_by(|a, b| a.key.cmp(&b.key));
    changes.dedup_by(|later, kept| {
        let same = later.key == kept.key;
        if same {
            std::mem::swap(later, kept);
        }
        same
    });
    changes
}

/// The part of sorted changes whose keys begin with `prefix`.
fn changes_with_prefix<'a>(changes: &'a [Change], prefix: &[u8]) -> &'a [Change] {
    let from = changes.partition_point(|c| c.key.as_bytes() < prefix);
    let count = changes[from..].partition_point(|c| c.key.starts_with(prefix));
    &changes[from..from + count]
}
