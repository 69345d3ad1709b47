//! Change notifications for a single job, instance or workload. A commit wakes only the waiters it affects,
//! which avoids a thundering herd.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use prism_types::Id;
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

/// Who waits for what.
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

    /// Wakes all that wait for this one.
    pub fn changed(&self, id: Id) {
        if let Some(waited) = self.lock().get(&id) {
            waited.wake.notify_waiters();
        }
    }

    #[doc(hidden)]
    pub fn begin(self: &Arc<Self>, id: Id) -> ChangeWaiter {
        let mut all = self.lock();
        let waited = all.entry(id).or_default();
        waited.by += 1;
        ChangeWaiter {
            id,
            wake: waited.wake.clone(),
            waits: self.clone(),
        }
    }
}

/// Wakes whoever waits for one sandbox or job; see [`crate::Control::await_change`].
#[derive(Debug)]
pub struct ChangeWaiter {
    id: Id,
    wake: Arc<Notify>,
    waits: Arc<WaitRegistry>,
}

impl ChangeWaiter {
    /// Ends with the next change of it that is committed after this call: so call it, look, and only
    /// then wait.
    pub fn change(&self) -> OwnedNotified {
        self.wake.clone().notified_owned()
    }
}

impl Drop for ChangeWaiter {
    fn drop(&mut self) {
        let mut all = self.waits.lock();
        if let Some(waited) = all.get_mut(&self.id) {
            waited.by -= 1;
            if waited.by == 0 {
                all.remove(&self.id);
            }
        }
    }
}
