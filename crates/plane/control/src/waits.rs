//! Change notifications for a single job, instance or workload. A commit wakes only the waiters it affects,
//! which avoids a thundering herd.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use prism_types::Id;
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

/// Who waits for what.
#[derive(Debug, Default)]
pub(crate) struct WaitRegistry(Mutex<HashMap<Id, WaitEntry>>);

#[derive(Debug, Default)]
struct WaitEntry {
    by: usize,
    wake: Arc<Notify>,
}

impl WaitRegistry {
    fn lock(&self) -> MutexGuard<'_, HashMap<Id, WaitEntry>> {
        self.0.lock().expect("no holder of this lock panics")
    }

    /// Wakes all that wait for this one.
    pub(crate) fn changed(&self, id: Id) {
        if let Some(waited) = self.lock().get(&id) {
            waited.wake.notify_waiters();
        }
    }

    pub(crate) fn begin(self: &Arc<Self>, id: Id) -> ChangeWaiter {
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    fn is_over(change: std::pin::Pin<&mut OwnedNotified>) -> bool {
        change.poll(&mut Context::from_waker(Waker::noop())) == Poll::Ready(())
    }

    #[test]
    fn a_change_wakes_those_that_wait_for_it_and_no_others() {
        let waits = Arc::new(WaitRegistry::default());
        let [a, b] = [1, 2].map(Id);
        let (first, second, other) = (waits.begin(a), waits.begin(a), waits.begin(b));
        let (mut one, mut two, mut three) = (
            pin!(first.change()),
            pin!(second.change()),
            pin!(other.change()),
        );
        // Even one that nobody has looked at yet.
        waits.changed(a);
        assert!(is_over(one.as_mut()) && is_over(two.as_mut()));
        assert!(!is_over(three.as_mut()));
        waits.changed(b);
        assert!(is_over(three.as_mut()));
        let mut later = pin!(first.change());
        assert!(!is_over(later.as_mut()), "what was before does not count");
    }

    #[test]
    fn nothing_is_kept_when_nobody_waits() {
        let waits = Arc::new(WaitRegistry::default());
        let id = Id(1);
        let (first, second) = (waits.begin(id), waits.begin(id));
        drop(first);
        let mut change = pin!(second.change());
        waits.changed(id);
        assert!(is_over(change.as_mut()));
        drop(second);
        assert!(waits.lock().is_empty());
        waits.changed(id);
    }
}
