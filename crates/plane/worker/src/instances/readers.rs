//! Tracks external readers of a sandbox's files, such as snapshots. Removal waits for them so that
//! they never see a partial tree.

use parking_lot::{Condvar, Mutex, MutexGuard};
use prism_types::InstanceId;

/// The sandboxes that are read, once for each reader.
#[derive(Debug, Default)]
pub(crate) struct Readers {
    read: Mutex<Vec<InstanceId>>,
    one_ended: Condvar,
}

/// Held while the files are read.
#[derive(Debug)]
pub(crate) struct Reading<'a>(&'a Readers, InstanceId);

impl Readers {
    fn lock(&self) -> MutexGuard<'_, Vec<InstanceId>> {
        self.read.lock()
    }

    /// To be followed by a look whether its removal has begun already.
    pub(crate) fn begin(&self, id: InstanceId) -> Reading<'_> {
        self.lock().push(id);
        Reading(self, id)
    }

    pub(crate) fn has_reader(&self, id: InstanceId) -> bool {
        self.lock().contains(&id)
    }

    /// Until nobody reads them. Blocking.
    pub(crate) fn wait_for(&self, id: InstanceId) {
        self.one_ended
            .wait_while(&mut self.lock(), |read| read.contains(&id));
    }
}

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        let mut read = self.0.lock();
        if let Some(at) = read.iter().position(|id| *id == self.1) {
            read.swap_remove(at);
        }
        self.0.one_ended.notify_all();
    }
}
