//! The snapshot of the store from which cold keys are read.

use std::collections::BTreeMap;
use std::ops::Bound;

/// A key and its value.
pub type ColdPair = (String, Vec<u8>);

/// The end of a range at which a read starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanOrder {
    /// From the first key.
    Ascending,
    /// From the last key.
    Descending,
}

/// A cold key that could not be read or decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the stored value of {key} cannot be read: {why}")]
pub struct ColdFault {
    /// The key, or the first key of the range.
    pub key: String,
    /// The cause.
    pub why: String,
}

/// One revision of the store. The same read always returns the same result, or fails.
pub trait ColdSource: Send + Sync + std::fmt::Debug {
    /// Reads a key.
    ///
    /// # Errors
    /// Fails if the revision can no longer be read.
    fn get(&self, key: &str) -> Result<Option<Vec<u8>>, ColdFault>;

    /// Reads `limit` keys of the range `start..end`, or all if it has fewer. `start` is below `end`.
    ///
    /// # Errors
    /// See [`ColdSource::get`].
    fn page(
        &self,
        start: &str,
        end: &str,
        order: ScanOrder,
        limit: usize,
    ) -> Result<Vec<ColdPair>, ColdFault>;
}

impl ColdSource for BTreeMap<String, Vec<u8>> {
    fn get(&self, key: &str) -> Result<Option<Vec<u8>>, ColdFault> {
        Ok(Self::get(self, key).cloned())
    }

    fn page(
        &self,
        start: &str,
        end: &str,
        order: ScanOrder,
        limit: usize,
    ) -> Result<Vec<ColdPair>, ColdFault> {
        Ok(map_page(self, start, end, order, limit))
    }
}

/// Copies up to `limit` entries from one end of a map's range.
pub(crate) fn map_page<V: Clone>(
    map: &BTreeMap<String, V>,
    start: &str,
    end: &str,
    order: ScanOrder,
    limit: usize,
) -> Vec<(String, V)> {
    let range = map.range::<str, _>((Bound::Included(start), Bound::Excluded(end)));
    let pairs = range.map(|(key, value)| (key.clone(), value.clone()));
    match order {
        ScanOrder::Ascending => pairs.take(limit).collect(),
        ScanOrder::Descending => pairs.rev().take(limit).collect(),
    }
}
