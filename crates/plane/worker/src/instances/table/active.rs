//! An index of the active instances. It has its own lock, so that heartbeats never scan the table
//! or wait for a journal write.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{MutexGuard, PoisonError};

use prism_lifecycle::SavedInstance;
use prism_types::InstanceId;

use super::InstanceTable;

#[derive(Debug, Default)]
pub(super) struct ActiveIndex {
    /// Each active instance, with the keys of its writable managed volumes.
    instances: BTreeMap<InstanceId, Vec<String>>,
    sandboxes: BTreeSet<InstanceId>,
    writers: BTreeMap<String, BTreeSet<InstanceId>>,
}

impl ActiveIndex {
    pub(super) fn update(&mut self, record: &SavedInstance) {
        self.remove(record.id);
        if !record.is_active() {
            return;
        }
        if record.spec.is_sandbox() {
            self.sandboxes.insert(record.id);
        }
        let keys = self.instances.entry(record.id).or_default();
        for (_, key) in record.managed_volumes() {
            keys.push(key.clone());
            self.writers.entry(key).or_default().insert(record.id);
        }
    }

    pub(super) fn remove(&mut self, id: InstanceId) {
        self.sandboxes.remove(&id);
        for key in self.instances.remove(&id).unwrap_or_default() {
            if let Some(writers) = self.writers.get_mut(&key) {
                writers.remove(&id);
                if writers.is_empty() {
                    self.writers.remove(&key);
                }
            }
        }
    }
}

impl InstanceTable {
    pub(super) fn index(&self) -> MutexGuard<'_, ActiveIndex> {
        self.active.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn is_active(&self, id: InstanceId) -> bool {
        self.index().instances.contains_key(&id)
    }

    pub(crate) fn active_sandboxes(&self) -> usize {
        self.index().sandboxes.len()
    }

    /// The keys of the managed volumes that active instances may write to.
    pub(crate) fn written_volumes(&self) -> BTreeSet<String> {
        self.index().writers.keys().cloned().collect()
    }

    pub(crate) fn writers_of(&self, key: &str) -> BTreeSet<InstanceId> {
        self.index().writers.get(key).cloned().unwrap_or_default()
    }
}
