//! Writes a restore to the store in bounded commits, under a marker. The last commit removes the
//! marker, and a new leader that finds it deletes the partial data.

use std::io::Seek;
use std::sync::Arc;

use prism_state::{COLD_PREFIX, ColdSource, KeyValue, RESTORED_FIRST, RestoredRecords};
use prism_state_file::{BackupError, Item, Reader};
use prism_store::{Batch, KeyRange, MAX_BATCH_BYTES, Store};
use prism_types::{Fence, Rejection};

use super::{RestoreFailure, SeekableBackup, invalid};
use crate::{ControlError, cold_source};

/// The key that marks a restore as in progress.
const MARKER: &str = "restoring";
/// Target size of each intermediate commit, in bytes.
const BATCH_BYTES: usize = 4 << 20;
/// Maximum number of keys in an intermediate commit. Index keys are small, and each costs the store
/// more memory than its bytes.
const BATCH_KEYS: usize = 16_384;
/// Number of keys deleted per commit.
const DELETE_BATCH_KEYS: usize = 4096;
/// Maximum size of a key and its value, so that any batch with it still fits a commit.
pub const ITEM_BYTES_MAX: usize = MAX_BATCH_BYTES - BATCH_BYTES;
/// The keys that go from the file to the store without passing through the state.
const COPIED_PREFIXES: [&str; 3] = ["blobs/", COLD_PREFIX, "results/"];

/// A restore that has written its marker.
pub(super) struct StagedRestore {
    store: Arc<dyn Store>,
    fence: Fence,
}

impl StagedRestore {
    /// Writes the marker, and then the backup's files, cold records and results.
    pub(super) async fn begin(
        store: Arc<dyn Store>,
        fence: Fence,
        mut source: Box<dyn SeekableBackup>,
    ) -> Result<Self, RestoreFailure> {
        commit(&*store, fence, Batch::new().put(MARKER, "1")).await?;
        let open = move || {
            source.rewind()?;
            Reader::open(source)
        };
        let mut reader = blocking(open).await?;
        loop {
            let (batch, next) = blocking(move || next_copied_batch(reader)).await?;
            if batch.is_empty() {
                return Ok(Self { store, fence });
            }
            commit(&*store, fence, batch).await?;
            reader = next;
        }
    }

    /// Commits records under [`RESTORED_FIRST`].
    pub(super) async fn write(&self, records: Vec<KeyValue>) -> Result<(), ControlError> {
        let mut pending = PendingBatch::default();
        for pair in records {
            if pending.is_full() {
                commit(&*self.store, self.fence, std::mem::take(&mut pending).batch).await?;
            }
            pending.add(pair);
        }
        if pending.batch.is_empty() {
            return Ok(());
        }
        commit(&*self.store, self.fence, pending.batch).await
    }

    /// A view of the cold keys that are written so far.
    pub(super) fn cold_keys(&self) -> Result<Arc<dyn ColdSource>, ControlError> {
        let pin = self.store.snapshot().map_err(ControlError::Store)?;
        Ok(cold_source(pin))
    }

    /// Writes the remaining records, and completes the restore.
    pub(super) async fn finish(self, records: RestoredRecords) -> Result<(), ControlError> {
        self.write(records.first).await?;
        let mut last = PendingBatch::default();
        records.last.into_iter().for_each(|pair| last.add(pair));
        commit(&*self.store, self.fence, last.batch.delete(MARKER)).await
    }
}

/// Checks that the records which complete a restore fit one commit.
pub(super) fn check_size(records: &RestoredRecords) -> Result<(), Rejection> {
    let bytes: usize = records.last.iter().map(pair_bytes).sum();
    if bytes + BATCH_BYTES > MAX_BATCH_BYTES {
        let why = "it has too many tokens, events and keys to write in one transaction";
        return Err(invalid(why));
    }
    Ok(())
}

/// Removes the partial data of an interrupted restore.
pub(crate) async fn clean_up_interrupted(
    store: &dyn Store,
    fence: Fence,
) -> Result<(), ControlError> {
    let marker = store.get(MARKER.as_bytes(), None).await;
    if marker.map_err(ControlError::Store)?.is_none() {
        return Ok(());
    }
    tracing::warn!(
        "a restore was interrupted; removing the partial data, which leaves the cluster empty"
    );
    for prefix in RESTORED_FIRST {
        let mut range = KeyRange::prefix(*prefix);
        loop {
            let page = store.range(range.clone(), None, DELETE_BATCH_KEYS).await;
            let page = page.map_err(ControlError::Store)?;
            let Some(last) = page.items.last() else { break };
            range = range.after(&last.key);
            let mut batch = Batch::new();
            batch.deletes.extend(page.items.into_iter().map(|i| i.key));
            commit(store, fence, batch).await?;
        }
    }
    commit(store, fence, Batch::new().delete(MARKER)).await
}

async fn commit(store: &dyn Store, fence: Fence, batch: Batch) -> Result<(), ControlError> {
    let result = store.commit(fence, batch).await;
    result.map(drop).map_err(ControlError::Store)
}

#[derive(Default)]
struct PendingBatch {
    batch: Batch,
    bytes: usize,
}

impl PendingBatch {
    fn add(&mut self, pair: KeyValue) {
        self.bytes += pair_bytes(&pair);
        match pair {
            (key, Some(value)) => self.batch.puts.push((key.into(), value.into())),
            (key, None) => self.batch.deletes.push(key.into()),
        }
    }

    fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES || self.batch.puts.len() + self.batch.deletes.len() >= BATCH_KEYS
    }
}

fn pair_bytes((key, value): &KeyValue) -> usize {
    key.len() + value.as_ref().map_or(0, Vec::len)
}

/// Reads the next batch of keys under [`COPIED_PREFIXES`]. An empty batch marks the end.
fn next_copied_batch(
    mut reader: Reader<Box<dyn SeekableBackup>>,
) -> Result<(Batch, Reader<Box<dyn SeekableBackup>>), BackupError> {
    let mut pending = PendingBatch::default();
    while !pending.is_full()
        && let Some(Item { key, value }) = reader.next()?
    {
        if (COPIED_PREFIXES.iter()).any(|prefix| key.starts_with(prefix.as_bytes())) {
            pending.add((key, Some(value)));
        }
    }
    Ok((pending.batch, reader))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, BackupError> + Send + 'static,
) -> Result<T, RestoreFailure> {
    let result = prism_spawn::blocking(work).await;
    let result = result.unwrap_or_else(|e| Err(std::io::Error::other(e).into()));
    result.map_err(|why| RestoreFailure::Refused(invalid(why)))
}
