//! A secondary index. A key can have several values, because an update may give a name or address to
//! a new entry before it removes the old one.

use std::borrow::Borrow;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MultiIndex<K, V>(BTreeMap<K, BTreeSet<V>>);

impl<K, V> Default for MultiIndex<K, V> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord, V: Ord + Copy> MultiIndex<K, V> {
    /// Adds or removes a pair.
    pub(crate) fn set(&mut self, key: K, value: V, present: bool) {
        if present {
            self.0.entry(key).or_default().insert(value);
        } else if let Entry::Occupied(mut values) = self.0.entry(key) {
            values.get_mut().remove(&value);
            if values.get().is_empty() {
                values.remove();
            }
        }
    }

    /// The values of `key`, in ascending order.
    pub(crate) fn get<'a, Q>(
        &'a self,
        key: &Q,
    ) -> impl DoubleEndedIterator<Item = V> + use<'a, K, V, Q>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.0.get(key).into_iter().flatten().copied()
    }
}
