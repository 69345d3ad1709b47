//! Reconciles a saved record with the driver's state after a daemon restart or a reboot.

use prism_types::{InstancePhase, RunReport, StopCause};

use super::{ManagedInstance, RunState};
use crate::{NodeTime, ObservedRun, backoff};

impl ManagedInstance {
    /// Assumes that an active instance still has a run, until `recover` shows the truth.
    pub(crate) fn defer_recovery(&mut self) {
        self.awaits_driver = true;
        if self.record.is_active() || self.record.run_abandoned {
            self.run = RunState::Active;
        }
    }

    pub(crate) fn recover(&mut self, observed: Option<ObservedRun>, now: NodeTime) {
        let was_active = self.record.is_active();
        self.awaits_driver = false;
        self.run = RunState::Idle;
        if let Some(InstancePhase::Backoff { retry_at, .. }) = &self.record.phase {
            // The cap covers a wall clock that was set back.
            let remaining = retry_at.since(now.wall).min(backoff::MAX_DELAY);
            self.start_at = now.boot.after(remaining);
        }
        if observed.is_some() || self.record.is_active() {
            self.run = RunState::Finished;
        }
        match observed.filter(|run| !self.is_replay(run)) {
            Some(run) => self.adopt(run, now),
            None => self.recover_without_run(now),
        }
        self.interrupted = was_active && !self.record.is_running();
    }

    fn adopt(&mut self, run: ObservedRun, now: NodeTime) {
        self.run = RunState::Active;
        self.record.has_disk = true;
        self.record.run_abandoned |= !self.record.is_active();
        match run {
            ObservedRun::Running { since } => self.on_running(since, now.wall.since(since), now),
            ObservedRun::Exited(_) => self.on_observed(run, now),
        }
    }

    fn recover_without_run(&mut self, now: NodeTime) {
        self.record.run_abandoned = false;
        self.record.driver_status = None;
        match self.record.phase {
            // The greeting must include an exit, or the leader might repeat its order.
            None | Some(InstancePhase::Running { .. }) if self.is_agent() => {
                let mut report = RunReport::not_started(now.wall, "its node was restarted");
                report.cause = StopCause::Lost;
                self.finish_run(report, now);
            }
            // The greeting omits the instance. The leader then records it as lost, or repeats the
            // order if it never saw the start.
            None | Some(InstancePhase::Running { .. })
                if !self.may_restart(true) && !self.resumes_in_place() =>
            {
                self.record.phase = Some(InstancePhase::Gone);
                self.record.reset_health();
            }
            Some(InstancePhase::Running { since }) => {
                let mut report = RunReport::not_started(since, "its node was restarted");
                report.cause = StopCause::Lost;
                self.record.backoff_steps = 0;
                self.finish_run(report, now);
            }
            _ => {}
        }
    }
}
