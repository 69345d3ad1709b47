//! Computes the writes that add records to the cold keys, or remove them.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::ColdPair;

/// A key and its new value; `None` deletes it.
pub type ColdWrite = (String, Option<Vec<u8>>);

/// Everything that one record contributes to the cold keys: its value, its index keys and its share
/// of totals. Removal derives the entry again, so it must depend on the record alone, and the rule
/// that derives it is part of the data format.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ColdEntry {
    keys: Vec<ColdPair>,
    totals: Vec<(String, u64)>,
}

impl ColdEntry {
    /// Adds a key with a value. Read it with [`crate::ColdKeys::record`].
    pub fn record(&mut self, key: String, value: &impl Serialize) {
        self.keys.push((key, encode(value)));
    }

    /// Adds an index key without a value.
    pub fn index(&mut self, key: String) {
        self.keys.push((key, Vec::new()));
    }

    /// Adds to a total that many records share. Read it with [`crate::ColdKeys::total`].
    pub fn total(&mut self, key: String, amount: u64) {
        self.totals.push((key, amount));
    }

    /// The size of the keys and values in bytes.
    pub fn bytes(&self) -> usize {
        self.keys.iter().map(|(key, it)| key.len() + it.len()).sum()
    }
}

/// The entries that one decision adds and removes.
#[derive(Debug, Default)]
pub struct ColdWrites {
    keys: BTreeMap<String, Option<Vec<u8>>>,
    totals: BTreeMap<String, i128>,
}

impl ColdWrites {
    /// Adds an entry that is not stored.
    pub fn add(&mut self, entry: ColdEntry) {
        let keys = entry.keys.into_iter();
        self.keys.extend(keys.map(|(key, it)| (key, Some(it))));
        self.change_totals(entry.totals, 1);
    }

    /// Removes an entry that is stored.
    pub fn remove(&mut self, entry: ColdEntry) {
        let keys = entry.keys.into_iter();
        self.keys.extend(keys.map(|(key, _)| (key, None)));
        self.change_totals(entry.totals, -1);
    }

    fn change_totals(&mut self, totals: Vec<(String, u64)>, sign: i128) {
        for (key, amount) in totals {
            *self.totals.entry(key).or_default() += sign * i128::from(amount);
        }
    }

    /// Returns the writes, given the current value of each total. A total of 0 is deleted.
    pub fn finish(mut self, current: impl Fn(&str) -> u64) -> Vec<ColdWrite> {
        for (key, change) in self.totals.into_iter().filter(|(_, it)| *it != 0) {
            let total = (i128::from(current(&key)) + change).max(0);
            let total = u64::try_from(total).unwrap_or(u64::MAX);
            self.keys.insert(key, (total > 0).then(|| encode(&total)));
        }
        self.keys.into_iter().collect()
    }
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    prism_types::named::append(value, Vec::new())
        .expect("records contain only types that MessagePack supports")
}
