//! Locks that ignore poisoning.

use std::collections::BTreeSet;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// One lock for each key.
#[derive(Debug)]
pub(crate) struct KeyedLocks<K> {
    held: Mutex<BTreeSet<K>>,
    released: Condvar,
}

pub(crate) struct KeyGuard<'a, K: Ord> {
    locks: &'a KeyedLocks<K>,
    key: K,
}

impl<K: Ord + Clone> KeyedLocks<K> {
    pub(crate) fn new() -> Self {
        Self {
            held: Mutex::default(),
            released: Condvar::new(),
        }
    }

    pub(crate) fn lock(&self, key: K) -> KeyGuard<'_, K> {
        drop(
            self.released
                .wait_while(lock(&self.held), |held| !held.insert(key.clone())),
        );
        KeyGuard { locks: self, key }
    }

    pub(crate) fn try_lock(&self, key: K) -> Option<KeyGuard<'_, K>> {
        let was_free = lock(&self.held).insert(key.clone());
        was_free.then(|| KeyGuard { locks: self, key })
    }
}

impl<K: Ord> Drop for KeyGuard<'_, K> {
    fn drop(&mut self) {
        lock(&self.locks.held).remove(&self.key);
        self.locks.released.notify_all();
    }
}
