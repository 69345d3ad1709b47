//! Holds decoded cold records, so that a shared reference to the state can lend them out.

use elsa::sync::FrozenBTreeMap;

/// Records by key, including the keys that have none. It grows while it is shared, and the owner
/// clears it in every round. A clone starts empty, and all caches are equal.
pub struct ColdCache<K, V>(FrozenBTreeMap<K, Box<Option<V>>>);

impl<K: Clone + Ord, V> ColdCache<K, V> {
    /// Returns the record, and loads it if this is the first request.
    pub fn get_or_load(&self, key: &K, load: impl FnOnce() -> Option<V>) -> Option<&V> {
        let cached = self.0.get(key);
        cached
            .unwrap_or_else(|| self.0.insert(key.clone(), Box::new(load())))
            .as_ref()
    }

    /// Drops all records.
    pub fn clear(&mut self) {
        *self = Self::default();
    }
}

impl<K: Clone + Ord, V> Default for ColdCache<K, V> {
    fn default() -> Self {
        Self(FrozenBTreeMap::new())
    }
}

impl<K: Clone + Ord, V> Clone for ColdCache<K, V> {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl<K, V> PartialEq for ColdCache<K, V> {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

impl<K, V> Eq for ColdCache<K, V> {}

impl<K, V> std::fmt::Debug for ColdCache<K, V> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ColdCache")
    }
}
