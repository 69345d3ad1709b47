//! The rule for how long a stopped sandbox keeps its files.

use prism_types::{InstanceState, Reason, TimeMs};

use super::record::RETENTION;
use crate::InstanceRecord;

impl InstanceRecord {
    /// Since when the sandbox has been waiting for a resume. A pause outlasts the processes, and a
    /// sandbox with `pause.on_timeout` also counts as paused once the cluster stops or loses it.
    pub fn paused_since(&self) -> Option<TimeMs> {
        if self.is_deleted() || (self.state.is_final() && !self.is_kept()) {
            return None;
        }
        if let Some(pause) = self.pause {
            return Some(pause.since);
        }
        let is_interrupted = self.state == InstanceState::Stopping || self.is_kept();
        // The record has no time for a stop that is still in progress.
        let since = self.finished.or(self.started);
        since.filter(|_| self.spec.pause.on_timeout && is_interrupted && !self.is_parked())
    }

    /// Whether the sandbox is stopped or paused, and its user expects to continue it.
    pub fn awaits_restart(&self) -> bool {
        self.is_parked() || self.paused_since().is_some()
    }

    /// When the files are deleted if the sandbox stops at `stopped`. `None` keeps them until the
    /// sandbox is removed. This is never earlier than if the sandbox had not stopped.
    pub fn files_kept_until(&self, stopped: TimeMs) -> Option<TimeMs> {
        match self.pause {
            // Both the pause and `stop` have promised a time.
            Some(pause) if self.is_parked() => {
                let by_stop = self.kept_after(stopped.after(pause.lifetime_left?))?;
                Some(by_stop.max(self.paused_until()?))
            }
            Some(_) => self.paused_until(),
            None if self.reason == Some(Reason::Expired) => self.kept_after(stopped),
            None => self.kept_after(self.expires?.max(stopped)),
        }
    }

    fn kept_after(&self, end_of_lifetime: TimeMs) -> Option<TimeMs> {
        let policy = self.spec.pause;
        Some(end_of_lifetime.after(match policy.on_timeout {
            true => policy.retention?.max(RETENTION),
            false => RETENTION,
        }))
    }
}
