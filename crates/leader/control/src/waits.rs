//! Change notifications for a single job, instance or workload. A commit wakes only the waiters it affects,
//! which avoids a thundering herd.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use prism_types::Id;
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

/// Stands for the set of active pipeline runs. No object has this ID.
pub(crate) fn active_runs_key() -> Id {
    Id::default()
}

/// The waiters for each object ID.
#[derive(Debug, Default)]
pub struct WaitRegistry(Mutex<HashMap<Id, WaitEntry>>);

#[derive(Debug, Default)]
#[doc(hidden)]
pub struct WaitEntry {
    by: usize,
    wake: Arc<Notify>,
}

impl WaitRegistry {
    #[doc(hidden)]
    pub fn lock(&self) -> MutexGuard<'_, HashMap<Id, WaitEntry>> {
        self.0.lock().expect("no holder of this lock panics")
    }

    /// Wakes all waiters for `id`.
    pub fn changed(&self, id: Id) {
        if let Some(entry) = self.lock().get(&id) {
            entry.wake.notify_waiters();
        }
    }

    #[doc(hidden)]
    pub fn subscribe(self: &Arc<Self>, id: Id) -> ChangeWaiter {
        let mut entries = self.lock();
        let entry = entries.entry(id).or_default();
        entry.by += 1;
        ChangeWaiter {
            id,
            wake: entry.wake.clone(),
            waits: self.clone(),
        }
    }
}

/// A subscription to the changes of one object. See [`crate::Control::await_change`].
#[derive(Debug)]
pub struct ChangeWaiter {
    id: Id,
    wake: Arc<Notify>,
    waits: Arc<WaitRegistry>,
}

impl ChangeWaiter {
    /// Completes at the first change committed after this call. To avoid missing one, call this,
    /// then read the state, then await.
    pub fn change(&self) -> OwnedNotified {
        self.wake.clone().notified_owned()
    }
}

impl Drop for ChangeWaiter {
    fn drop(&mut self) {
        let mut entries = self.waits.lock();
        if let Some(entry) = entries.get_mut(&self.id) {
            entry.by -= 1;
            if entry.by == 0 {
                entries.remove(&self.id);
            }
        }
    }
}
