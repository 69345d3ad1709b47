//! Writes events to the journal, then sends them to daemons. Events of short tasks are batched.

use std::time::{Duration, Instant};

use prism_runtime::{RunEvent, RunObservation};

use super::run::Run;
use super::state::Supervisor;
use crate::wire::Reply;

/// How long news of tasks are held back while more of their job wait here.
const HOLD: Duration = Duration::from_millis(200);

/// News that are held back for each task that waits. A task has two, so the daemon sends more when a fifth is left.
const HOLD_EACH: usize = 8;

/// How soon a journal that could not be written is tried again.
const JOURNAL_AGAIN: Duration = Duration::from_millis(200);

/// Most news that are held back.
const HOLD_EVENTS: usize = 256;

impl Supervisor {
    /// Whether news of tasks can wait a little, because more of the same comes without the daemon: until then they are not told.
    fn may_hold(&mut self) -> bool {
        let more_comes = self.events.len() < HOLD_EVENTS
            && self.events.iter().all(|event| match event {
                RunEvent::Started { id, .. } | RunEvent::Exited { id, .. } => {
                    self.events.len() < HOLD_EACH * self.queue.behind(id)
                }
                RunEvent::Restarted | RunEvent::Returned { .. } => false,
            });
        if !more_comes || self.stopping {
            self.held_since = None;
            return false;
        }
        let since = *self.held_since.get_or_insert_with(Instant::now);
        if since.elapsed() < HOLD {
            return true;
        }
        self.held_since = None;
        false
    }

    /// When news that are held back must go out.
    pub(super) fn held_until(&self) -> Option<Instant> {
        self.held_since.map(|since| since + HOLD)
    }

    /// Writes the journal. When the disk does not take it, everything goes on and it is tried again: only whoever comes after
    /// this supervisor would know less.
    fn write_journal(&mut self) {
        let mut written = self.journal.flush();
        if written.is_ok() && self.journal.is_stale() {
            let live: Vec<RunObservation> = self.runs.iter().flatten().map(Run::observed).collect();
            written = self.journal.rewrite(self.ended.values().chain(&live));
        }
        match written {
            Ok(()) => {
                if self.journal_again.take().is_some() {
                    super::say("journal writes have resumed");
                }
            }
            Err(e) => {
                let again = Instant::now() + JOURNAL_AGAIN;
                if self.journal_again.replace(again).is_none() {
                    super::say(&format!(
                        "cannot write the journal: {e}; running work continues and the write will be retried"
                    ));
                }
            }
        }
    }

    /// Writes what happened: the journal first, then the daemons.
    pub(super) fn tell(&mut self) {
        if !self.events.is_empty() && self.may_hold() {
            // What is over must not be taken for lost if this process is killed meanwhile.
            if matches!(self.events.last(), Some(RunEvent::Exited { .. })) {
                self.write_journal();
            }
            (0..self.peers.len()).for_each(|n| self.flush_peer(n));
            return;
        }
        self.write_journal();
        if !self.events.is_empty() {
            let events = Reply::Events(std::mem::take(&mut self.events));
            for n in 0..self.peers.len() {
                let sent = match &mut self.peers[n] {
                    Some(peer) if peer.is_greeted() => peer.send(&events),
                    _ => Ok(()),
                };
                if sent.is_err() {
                    self.drop_peer(n);
                }
            }
        }
        (0..self.peers.len()).for_each(|n| self.flush_peer(n));
        let needed = self.peers.iter().any(Option::is_some)
            || !self.by_id.is_empty()
            || !self.queue.is_empty()
            || self.unsaved.due().is_some();
        if needed {
            self.unneeded_since = None;
        } else if self.unneeded_since.is_none() {
            self.unneeded_since = Some(Instant::now());
        }
    }
}
