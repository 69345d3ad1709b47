//! Puts all keys of a store under a prefix, so that the conformance suite can run on disk keys.

use std::sync::Arc;

use prism_store::{
    Batch, BoxFuture, Commit, Item, Key, KeyRange, Leadership, Page, Revision, SnapshotPin, Status,
    Store, StoreError, Watch, Watcher,
};
use prism_types::Fence;

/// A store whose keys get a prefix in the store under it. Only pins show the prefix.
#[derive(Debug)]
pub struct PrefixedStore {
    inner: Arc<dyn Store>,
    prefix: &'static str,
}

struct PrefixedWatch(Watch, &'static str);

fn strip(key: &mut Key, prefix: &str) {
    *key = Key::from(&key[prefix.len()..]);
}

impl PrefixedStore {
    /// Wraps an empty store.
    pub fn new(inner: Arc<dyn Store>, prefix: &'static str) -> Self {
        Self { inner, prefix }
    }

    fn key(&self, key: &[u8]) -> Key {
        [self.prefix.as_bytes(), key].concat().into()
    }
}

impl Watcher for PrefixedWatch {
    fn next(&mut self) -> BoxFuture<'_, Result<Commit, StoreError>> {
        Box::pin(async {
            let mut commit = self.0.next().await?;
            for change in &mut commit.changes {
                strip(&mut change.key, self.1);
            }
            Ok(commit)
        })
    }
}

impl Store for PrefixedStore {
    fn lead(&self) -> BoxFuture<'_, Result<Leadership, StoreError>> {
        self.inner.lead()
    }

    fn commit(
        &self,
        fence: Fence,
        mut batch: Batch,
    ) -> BoxFuture<'_, Result<Revision, StoreError>> {
        let puts = batch.puts.iter_mut().map(|(key, _)| key);
        for key in puts.chain(&mut batch.deletes) {
            *key = self.key(key);
        }
        self.inner.commit(fence, batch)
    }

    fn get<'a>(
        &'a self,
        key: &'a [u8],
        at: Option<Revision>,
    ) -> BoxFuture<'a, Result<Option<Item>, StoreError>> {
        Box::pin(async move {
            let mut item = self.inner.get(&self.key(key), at).await?;
            item.iter_mut()
                .for_each(|it| strip(&mut it.key, self.prefix));
            Ok(item)
        })
    }

    fn range(
        &self,
        range: KeyRange,
        at: Option<Revision>,
        limit: usize,
    ) -> BoxFuture<'_, Result<Page, StoreError>> {
        let (start, end) = (self.key(&range.start), range.end.map(|end| self.key(&end)));
        Box::pin(async move {
            let mut page = self.inner.range(KeyRange { start, end }, at, limit).await?;
            for item in &mut page.items {
                strip(&mut item.key, self.prefix);
            }
            Ok(page)
        })
    }

    fn snapshot(&self) -> Result<SnapshotPin, StoreError> {
        self.inner.snapshot()
    }

    fn watch(&self, prefix: Key, after: Revision) -> BoxFuture<'_, Result<Watch, StoreError>> {
        Box::pin(async move {
            let watch = self.inner.watch(self.key(&prefix), after).await?;
            Ok(Watch::new(PrefixedWatch(watch, self.prefix)))
        })
    }

    fn compact(&self, to: Revision) -> BoxFuture<'_, Result<(), StoreError>> {
        self.inner.compact(to)
    }

    /// Counts the keys, because the store's own figure is an estimate for disk keys.
    fn status(&self) -> Status {
        let all = (self.snapshot()).and_then(|pin| pin.range(&KeyRange::all(), usize::MAX));
        Status {
            keys: all.map_or(0, |page| page.items.len()),
            ..self.inner.status()
        }
    }
}
