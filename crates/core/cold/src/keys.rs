//! The cold keys as the state sees them: a snapshot of the store, and the writes since.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use serde::de::DeserializeOwned;

use crate::{ColdFault, ColdRange, ColdSource, prefix_end};

/// An ordered map of cold keys. Without a source it holds every key in memory, which suits tests.
///
/// Reads return no errors, because every lookup of a job or agent could then fail. A failed read
/// finds nothing and sets [`ColdKeys::fault`], which the owner checks before it acts on a result.
#[derive(Clone, Debug, Default)]
pub struct ColdKeys {
    pub(crate) source: Option<Arc<dyn ColdSource>>,
    /// Writes that the source does not have. `None` hides a key of the source.
    pub(crate) recent: BTreeMap<String, Option<Vec<u8>>>,
    fault: Arc<OnceLock<ColdFault>>,
    reads: Arc<AtomicU64>,
}

/// Compares only the keys in memory, because the source belongs to the store.
impl PartialEq for ColdKeys {
    fn eq(&self, other: &Self) -> bool {
        self.recent == other.recent
    }
}

impl Eq for ColdKeys {}

impl ColdKeys {
    /// Switches to a snapshot that has every write so far.
    pub fn rebase(&mut self, source: Arc<dyn ColdSource>) {
        self.source = Some(source);
        self.recent.clear();
    }

    /// Sets a key, or removes it.
    pub fn write(&mut self, key: &str, value: Option<&[u8]>) {
        if value.is_none() && self.source.is_none() {
            self.recent.remove(key);
        } else {
            self.recent.insert(key.to_owned(), value.map(Vec::from));
        }
    }

    /// The writes that the source does not have, in key order.
    pub fn recent(&self) -> impl Iterator<Item = (&str, Option<&[u8]>)> {
        let writes = self.recent.iter();
        writes.map(|(key, value)| (key.as_str(), value.as_deref()))
    }

    /// Whether no key can exist, so that a lookup need not even build its key.
    pub fn is_unused(&self) -> bool {
        self.source.is_none() && self.recent.is_empty()
    }

    /// Reads a key.
    pub fn get(&self, key: &str) -> Option<Vec<u8>> {
        self.count_reads(1);
        match self.recent.get(key) {
            Some(value) => value.clone(),
            None => self.check(self.source.as_ref()?.get(key))?,
        }
    }

    /// Reads and decodes a record that [`crate::ColdEntry::record`] wrote.
    pub fn record<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        self.decode(key, &self.get(key)?)
    }

    /// Decodes a value that [`crate::ColdEntry::record`] wrote.
    pub fn decode<T: DeserializeOwned>(&self, key: &str, value: &[u8]) -> Option<T> {
        self.or_fault(key, prism_types::named::decode(value))
    }

    /// The keys from `start` up to `end`, which is excluded.
    pub fn range(&self, start: String, end: String) -> ColdRange<'_> {
        ColdRange::new(self, start, end)
    }

    /// The keys that begin with `prefix`.
    pub fn prefix(&self, prefix: &str) -> ColdRange<'_> {
        self.range(prefix.to_owned(), prefix_end(prefix))
    }

    /// Reads a total that [`crate::ColdEntry::total`] adds to. A missing total is 0.
    pub fn total(&self, key: &str) -> u64 {
        self.record(key).unwrap_or(0)
    }

    /// The totals that begin with `prefix`, each with the rest of its key. None of them is 0.
    pub fn totals(&self, prefix: &str) -> impl DoubleEndedIterator<Item = (String, u64)> + use<'_> {
        let length = prefix.len();
        self.prefix(prefix).filter_map(move |(mut key, value)| {
            let total = self.decode(&key, &value)?;
            Some((key.split_off(length), total))
        })
    }

    /// Returns the result of parsing a key or its value. An error becomes the [`ColdKeys::fault`].
    pub fn or_fault<T>(&self, key: &str, parsed: Result<T, impl std::fmt::Display>) -> Option<T> {
        self.check(parsed.map_err(|why| ColdFault {
            key: key.to_owned(),
            why: why.to_string(),
        }))
    }

    /// The first read that failed, here or in a clone. No later result can be trusted.
    pub fn fault(&self) -> Option<&ColdFault> {
        self.fault.get()
    }

    /// The number of keys read so far, here and in clones. Tests compare it at two sizes.
    pub fn reads(&self) -> u64 {
        self.reads.load(Ordering::Relaxed)
    }

    pub(crate) fn count_reads(&self, keys: usize) {
        self.reads.fetch_add(keys as u64, Ordering::Relaxed);
    }

    pub(crate) fn check<T>(&self, result: Result<T, ColdFault>) -> Option<T> {
        result
            .map_err(|fault| self.fault.get_or_init(|| fault))
            .ok()
    }
}
