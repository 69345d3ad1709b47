//! Reads one job, node or workload from the store, without locking the leader's state.

use prism_state::{State, Subject, cold_record_prefixes, job_results_prefix, record_prefixes};
use prism_store::{Item, KeyRange, Revision, Store, StoreError};

use crate::error::{HistoryError, Result};

const PAGE: usize = 1024;

/// One record as of one revision. It stays valid if the record changes or is removed during its export.
pub(crate) struct RecordSnapshot {
    /// Holds nothing but the record.
    pub(crate) state: Box<State>,
    /// A job's stored results. The values share the store's memory.
    pub(crate) results: Vec<Item>,
}

impl RecordSnapshot {
    pub(crate) async fn current(store: &dyn Store, subject: &Subject) -> Result<Option<Self>> {
        let _pin = store.snapshot()?;
        Self::read(store, subject, store.status().revision).await
    }

    /// Recovers a removed record from the revision of its last event, if the store still retains that revision.
    pub(crate) async fn before_removal(
        store: &dyn Store,
        subject: &Subject,
        event: Revision,
    ) -> Result<Option<Self>> {
        for revision in [event, Revision(event.0.saturating_sub(1))] {
            match Self::read(store, subject, revision).await {
                Ok(None) | Err(HistoryError::Store(StoreError::Compacted { .. })) => {}
                outcome => return outcome,
            }
        }
        Ok(None)
    }

    async fn read(
        store: &dyn Store,
        subject: &Subject,
        revision: Revision,
    ) -> Result<Option<Self>> {
        let mut items = read_record(store, record_prefixes(subject), revision).await?;
        if items.is_empty() {
            items = read_record(store, cold_record_prefixes(subject), revision).await?;
        }
        if items.is_empty() {
            return Ok(None);
        }
        let results = match subject {
            Subject::Job(id) => read_prefix(store, job_results_prefix(*id), revision).await?,
            _ => Vec::new(),
        };
        let load =
            move || State::load(items.into_iter().map(|item| (item.key, item.value))).map(Box::new);
        let state = prism_spawn::blocking(load).await??;
        Ok(Some(Self { state, results }))
    }
}

/// Returns nothing if the first prefix, which is the key of the record itself, is absent.
async fn read_record(
    store: &dyn Store,
    prefixes: Vec<String>,
    revision: Revision,
) -> Result<Vec<Item>> {
    let mut items: Vec<Item> = Vec::new();
    for prefix in prefixes {
        items.extend(read_prefix(store, prefix, revision).await?);
        if items.is_empty() {
            break;
        }
    }
    Ok(items)
}

async fn read_prefix(store: &dyn Store, prefix: String, revision: Revision) -> Result<Vec<Item>> {
    let mut range = KeyRange::prefix(prefix);
    let mut items: Vec<Item> = Vec::new();
    loop {
        let page = store.range(range.clone(), Some(revision), PAGE).await?;
        items.extend(page.items);
        match items.last() {
            Some(last) if page.more => range = range.after(&last.key),
            _ => return Ok(items),
        }
        tokio::task::yield_now().await;
    }
}
