//! Tracks sandboxes as they stop. However a sandbox stops, its files remain until the control plane
//! requests their removal.

use std::io;
use std::time::{Duration, Instant};

use prism_types::{InstanceId, RunReport, StopCause};

use super::{Held, Record, Table};

/// So long the commands of a removed sandbox can still be asked how they ended.
const LAST_WORDS: Duration = Duration::from_secs(60);

/// How far a sandbox is. Not written down: the runtime says what runs, and each session what is to stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// It runs, or is about to.
    Live,
    /// It still runs, and its files go when it is over.
    Doomed,
    /// It is over, and its files are kept.
    Stopped,
    /// Its files are being removed.
    Leaving,
}

impl Phase {
    pub(crate) fn runs(self) -> bool {
        matches!(self, Self::Live | Self::Doomed)
    }
}

impl Held {
    /// Commands that ran are over, and no runtime remembers them.
    pub(super) fn after_reboot(&mut self) -> io::Result<()> {
        for sandbox in self.sandboxes.values_mut() {
            for exec in sandbox
                .execs
                .values()
                .filter(|exec| exec.borrow().report.is_none())
            {
                exec.send_modify(|record| {
                    record.report = Some(RunReport {
                        cause: StopCause::Lost,
                        ..RunReport::not_started(record.asked, "its node was restarted")
                    });
                    sandbox.output.add(record);
                });
            }
        }
        self.rewrite()
    }
}

impl Table {
    /// Has new sandboxes outlast a loss of power: files without a record are removed as leftovers.
    pub(crate) fn sync(&self) {
        let mut held = self.lock();
        if std::mem::take(&mut held.unsynced) {
            let file = held.journal.file();
            tokio::task::spawn_blocking(move || {
                if let Err(e) = file.and_then(|file| file.sync_data()) {
                    tracing::warn!(error = %e, "could not sync the records of new sandboxes to disk");
                }
            });
        }
    }

    pub(crate) fn phase(&self, id: InstanceId) -> Option<Phase> {
        self.lock().sandboxes.get(&id).map(|s| s.phase)
    }

    pub(crate) fn those(&self, are: impl Fn(Phase) -> bool) -> Vec<InstanceId> {
        self.lock()
            .sandboxes
            .iter()
            .filter(|(_, s)| are(s.phase))
            .map(|(id, _)| *id)
            .collect()
    }

    /// A sandbox does not run any more. Answers whether its files are to be removed now.
    pub(crate) fn over(&self, id: InstanceId) -> bool {
        let mut held = self.lock();
        let Some(sandbox) = held.sandboxes.get_mut(&id) else {
            return true;
        };
        sandbox.running = None;
        let was = sandbox.phase;
        sandbox.phase = match was {
            Phase::Live | Phase::Stopped => Phase::Stopped,
            Phase::Doomed | Phase::Leaving => Phase::Leaving,
        };
        was == Phase::Doomed
    }

    /// A sandbox's files are not wanted any more. Answers whether they are to be removed now.
    pub(crate) fn doom(&self, id: InstanceId) -> bool {
        let mut held = self.lock();
        let Some(sandbox) = held.sandboxes.get_mut(&id) else {
            return false;
        };
        let was = sandbox.phase;
        sandbox.phase = if was.runs() {
            Phase::Doomed
        } else {
            Phase::Leaving
        };
        was == Phase::Stopped
    }

    /// Forgets a sandbox. Blocking.
    pub(crate) fn remove(&self, id: InstanceId) -> io::Result<()> {
        let mut held = self.lock();
        let Some(sandbox) = held.sandboxes.remove(&id) else {
            return Ok(());
        };
        if !sandbox.execs.is_empty() {
            held.removed.insert(id, (Instant::now(), sandbox));
        }
        held.note(&Record::Gone(id))
    }

    /// Forgets the commands of those that were removed a while ago.
    pub(crate) fn sweep(&self) {
        self.lock()
            .removed
            .retain(|_, (since, _)| since.elapsed() < LAST_WORDS);
    }
}
