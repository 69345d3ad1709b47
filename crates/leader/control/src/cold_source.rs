//! Lets the state read its cold records from the store.

use std::sync::Arc;

use parking_lot::RwLock;
use prism_state::{ColdFault, ColdPair, ColdSource, ScanOrder};
use prism_store::{KeyRange, SnapshotPin, Store, StoreError};

/// Reads cold records at a pinned revision. The store keeps all later history in memory for as long
/// as the source exists.
pub fn cold_source(pin: SnapshotPin) -> Arc<dyn ColdSource> {
    Arc::new(PinnedSource {
        pin: RwLock::new(Some(pin)),
        store: None,
    })
}

#[derive(Debug)]
pub(crate) struct PinnedSource {
    pin: RwLock<Option<SnapshotPin>>,
    /// Serves reads after [`PinnedSource::unpin`].
    store: Option<Arc<dyn Store>>,
}

impl PinnedSource {
    pub(crate) fn new(store: &Arc<dyn Store>, pin: SnapshotPin) -> Arc<Self> {
        Arc::new(Self {
            pin: RwLock::new(Some(pin)),
            store: Some(Arc::clone(store)),
        })
    }

    /// Lets later reads see the latest revision. A handle on a state that is no longer updated can
    /// live for any time, and must not make the store keep its history meanwhile.
    pub(crate) fn unpin(&self) {
        self.pin.write().take();
    }

    fn read<T>(
        &self,
        key: &str,
        read: impl FnOnce(&SnapshotPin) -> Result<T, StoreError>,
    ) -> Result<T, ColdFault> {
        let result = match (&*self.pin.read(), &self.store) {
            (Some(pin), _) => read(pin),
            (None, Some(store)) => store.snapshot().and_then(|pin| read(&pin)),
            (None, None) => Err(StoreError::Stopped("its snapshot was released".to_owned())),
        };
        result.map_err(|why| fault(key, why))
    }
}

fn fault(key: &str, why: impl std::fmt::Display) -> ColdFault {
    ColdFault {
        key: key.to_owned(),
        why: why.to_string(),
    }
}

impl ColdSource for PinnedSource {
    fn get(&self, key: &str) -> Result<Option<Vec<u8>>, ColdFault> {
        let item = self.read(key, |pin| pin.get(key.as_bytes()))?;
        Ok(item.map(|item| item.value.into()))
    }

    fn page(
        &self,
        start: &str,
        end: &str,
        order: ScanOrder,
        limit: usize,
    ) -> Result<Vec<ColdPair>, ColdFault> {
        let range = KeyRange {
            start: start.into(),
            end: Some(end.into()),
        };
        let page = self.read(start, |pin| match order {
            ScanOrder::Ascending => pin.range(&range, limit),
            ScanOrder::Descending => pin.range_back(&range, limit),
        })?;
        let pairs = page.items.into_iter().map(|item| {
            let key = String::from_utf8(item.key.to_vec()).map_err(|why| fault(start, why))?;
            Ok((key, item.value.into()))
        });
        pairs.collect()
    }
}

/// The source of a leader's current state, which is unpinned when the leader stops.
#[derive(Debug)]
pub(crate) struct LeaderSource(pub(crate) Arc<PinnedSource>);

impl LeaderSource {
    /// Leaves the earlier source pinned, for the clones of the state that still read from it.
    pub(crate) fn replace(&mut self, source: Arc<PinnedSource>) {
        self.0 = source;
    }
}

impl Drop for LeaderSource {
    fn drop(&mut self) {
        self.0.unpin();
    }
}
