//! Merges commits into one transaction, without I/O. Each commit keeps its own revision. A key
//! changed several times is written once, with its intermediate values stored in `head`.

use std::collections::BTreeMap;

use prism_store::{Batch, Key};

use crate::json::{OPERATIONS, Operations};
use crate::layout::{ChunkSet, HiddenChange, KeyContent, Layout, before_value, parted_value, span};

/// Batches that become one entry at most: an entry costs what its operations cost, so larger ones would only answer later.
const BATCHES: usize = 512;
/// What an operation is reckoned to cost a request on top of its key and its value.
const COST: usize = 64;

/// One entry's worth of commits.
#[derive(Debug)]
pub struct CommitGroup {
    first: u64,
    pub(crate) batches: Vec<Batch>,
    pub(crate) parted: Vec<(Key, ChunkSet)>,
    #[doc(hidden)]
    pub latest: BTreeMap<Key, (u64, KeyContent)>,
    #[doc(hidden)]
    pub hidden: Vec<HiddenChange>,
    bytes: usize,
}

/// What a batch adds to a request, in bytes.
pub(crate) fn cost(batch: &Batch) -> usize {
    let keys = batch.puts.iter().map(|(key, _)| key).chain(&batch.deletes);
    let keys: usize = keys.map(|key| key.len()).sum();
    batch.bytes() + keys + COST * (batch.puts.len() + batch.deletes.len())
}

/// Whether a batch fits into one transaction.
pub(crate) fn fits(batch: &Batch, limit: usize) -> bool {
    let operations = batch.puts.len() + batch.deletes.len();
    // Each may also remove pieces of what was there.
    cost(batch) <= limit && 2 * operations <= OPERATIONS
}

/// What a batch makes of each key.
pub(crate) fn merged(batch: &Batch, parted: &[(Key, ChunkSet)]) -> BTreeMap<Key, KeyContent> {
    let gone = batch
        .deletes
        .iter()
        .map(|key| (key.clone(), KeyContent::Gone));
    let put = batch
        .puts
        .iter()
        .map(|(key, value)| (key.clone(), KeyContent::Value(value.clone())));
    let mut changes: BTreeMap<Key, KeyContent> = gone.chain(put).collect();
    for (key, parts) in parted {
        changes.insert(key.clone(), KeyContent::Parts(*parts));
    }
    changes
}

impl CommitGroup {
    /// An empty one, after a revision.
    pub fn after(revision: u64) -> Self {
        Self {
            first: revision + 1,
            batches: Vec::new(),
            parted: Vec::new(),
            latest: BTreeMap::new(),
            hidden: Vec::new(),
            bytes: 0,
        }
    }

    /// Whether one more batch fits; the first always does.
    pub(crate) fn takes(&self, batch: &Batch, limit: usize) -> bool {
        let operations = self.latest.len() + batch.puts.len() + batch.deletes.len();
        let fits = self.bytes + cost(batch) <= limit && 2 * operations <= OPERATIONS;
        self.batches.is_empty() || (self.batches.len() < BATCHES && fits)
    }

    #[doc(hidden)]
    pub fn revision(&self) -> u64 {
        self.first + self.batches.len() as u64 - 1
    }

    /// Adds a commit; what of it lies in pieces is named beside it.
    pub fn add(&mut self, batch: Batch, parted: Vec<(Key, ChunkSet)>) {
        self.bytes += cost(&batch);
        let changes = merged(&batch, &parted);
        self.batches.push(batch);
        self.parted.extend(parted);
        let revision = self.revision();
        for (key, to) in changes {
            if to == KeyContent::Gone {
                self.hidden.push(HiddenChange {
                    revision,
                    key: key.clone(),
                    value: None,
                });
            }
            let Some((revision, KeyContent::Value(value))) =
                self.latest.insert(key.clone(), (revision, to))
            else {
                continue;
            };
            self.hidden.push(HiddenChange {
                revision,
                key,
                value: Some(value),
            });
        }
    }

    /// Its operations, with the removal of pieces that nothing will refer to.
    pub(crate) fn operations(&self, layout: &Layout, old: &BTreeMap<Key, ChunkSet>) -> Operations {
        let mut operations = Operations::default();
        for (key, (revision, to)) in &self.latest {
            write(&mut operations, layout, key, *revision, to);
            if let Some(parts) = old.get(key) {
                operations.delete(&span(&layout.parts_of(parts)));
            }
        }
        operations
    }
}

/// One key's operation.
pub(crate) fn write(
    operations: &mut Operations,
    layout: &Layout,
    key: &Key,
    revision: u64,
    to: &KeyContent,
) {
    let name = layout.key(key);
    match to {
        KeyContent::Value(value) => operations.put(&name, &[&before_value(revision), value], 0),
        KeyContent::Parts(parts) => operations.put(&name, &[&parted_value(revision, parts)], 0),
        KeyContent::Gone => operations.delete(&(name, Vec::new())),
    }
}
