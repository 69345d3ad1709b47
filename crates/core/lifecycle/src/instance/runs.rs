//! Handles the start and exit of a run, and applies the restart policy.

use prism_spec::RestartMode;
use prism_types::{
    DesiredState, InstancePhase, Millis, Reason, RunReport, StopCause, TimeMs, WorkloadReason,
};

use super::{ManagedInstance, RunState};
use crate::backoff::{self, STABLE_RUN};
use crate::health::HealthMonitor;
use crate::ports::PortMonitor;
use crate::{NodeTime, ObservedRun};

impl ManagedInstance {
    pub(crate) fn on_observed(&mut self, run: ObservedRun, now: NodeTime) {
        self.drift_suspected = false;
        let is_replay = self.is_replay(&run);
        match run {
            // The driver still remembers a finished run, so release it again.
            ObservedRun::Exited(report) if !self.has_run() => {
                self.record.finished_run = Some(report.started);
                self.run = RunState::Finished;
            }
            _ if is_replay => {}
            ObservedRun::Exited(report) => {
                self.record.finished_run = Some(report.started);
                self.finish_run(report, now);
            }
            // A start that was reported as failed took effect. Its attachments are already released.
            ObservedRun::Running { since } if !self.has_run() => {
                self.run_since = Some(since);
                self.run = RunState::Active;
                self.record.run_abandoned = true;
            }
            ObservedRun::Running { since } => self.on_running(since, Millis(0), now),
        }
    }

    pub(super) fn is_replay(&self, run: &ObservedRun) -> bool {
        self.record.finished_run == Some(run.started())
    }

    /// The current run has been running for `age`.
    pub(super) fn on_running(&mut self, since: TimeMs, age: Millis, now: NodeTime) {
        if self.stable_at.is_some() {
            return;
        }
        self.run_since = Some(since);
        self.stable_at = Some(now.boot.after(Millis(STABLE_RUN.0.saturating_sub(age.0))));
        if self.record.run_abandoned {
            return;
        }
        self.record.has_disk = true;
        let phase = Some(InstancePhase::Running { since });
        // An adopted run keeps its health.
        if self.record.phase != phase {
            self.record.phase = phase;
            self.record.paused = false;
            self.record.reset_health();
        }
        self.reset_monitor(age, now);
    }

    pub(super) fn reset_monitor(&mut self, age: Millis, now: NodeTime) {
        let check = self
            .record
            .spec
            .health_check()
            .filter(|_| self.can_answer_probes());
        self.monitor = check.map(|check| Box::new(HealthMonitor::new(check, age, now.boot)));
        self.port_monitor = PortMonitor::new(&self.record, age, now.boot);
    }

    pub(super) fn finish_run(&mut self, mut report: RunReport, now: NodeTime) {
        self.run = RunState::Finished;
        self.run_since = None;
        self.record.driver_status = None;
        self.monitor = None;
        self.reset_attempts();
        let stable_at = self.stable_at.take();
        if std::mem::take(&mut self.record.run_abandoned) {
            return;
        }
        if self.is_agent() {
            self.attribute_agent_exit(&mut report);
        }
        if report.wall >= STABLE_RUN || stable_at.is_some_and(|at| at <= now.boot) {
            self.record.backoff_steps = 0;
        }
        self.record.cause = self.cause_of(&report).or(self.record.cause);
        if self.record.is_unhealthy() {
            // The run has failed, even if it handled the stop signal and exited cleanly.
            if matches!(report.cause, StopCause::None | StopCause::Requested) {
                report.cause = StopCause::Timeout;
                let ports = self.record.ports.as_ref();
                let summary = match ports.is_some_and(|it| it.has_wrong_answer) {
                    true => "not ready",
                    false => "health check failed",
                };
                report.detail = format!("{summary}: {}", self.record.health_detail);
            }
        } else {
            self.record.reset_health();
        }
        let was_interrupted = matches!(report.failure(), Some(Reason::Lost | Reason::Cancelled));
        if self.may_restart(report.failure().is_some())
            || (was_interrupted && self.resumes_in_place())
        {
            self.schedule_restart(report, now);
        } else {
            self.record.phase = Some(InstancePhase::Exited(report));
            self.record.exit_unconfirmed = true;
        }
    }

    /// An agent that the node stopped is lost, which does not count as a crash. A lease kill keeps
    /// its cause, which tells the leader that no lease is left to wait for.
    fn attribute_agent_exit(&self, report: &mut RunReport) {
        let why = match report.cause {
            StopCause::LeaseExpired => "its node could not reach a leader before the lease expired",
            StopCause::Requested if self.record.desired != DesiredState::Deleted => {
                report.cause = StopCause::Lost;
                "its node stopped the process"
            }
            _ => return,
        };
        report.replace_detail(why.to_owned());
    }

    /// `None` for an ordered stop and for a final success.
    fn cause_of(&self, report: &RunReport) -> Option<WorkloadReason> {
        Some(match report.cause {
            StopCause::OutOfMemory => WorkloadReason::OutOfMemory,
            StopCause::DiskExceeded => WorkloadReason::DiskFull,
            _ if self.record.is_unhealthy() => WorkloadReason::Unhealthy,
            _ if self.record.desired != DesiredState::Running => return None,
            StopCause::StartFailed => WorkloadReason::StartFailed,
            StopCause::Lost | StopCause::LeaseExpired => WorkloadReason::Missing,
            _ if report.failure().is_none() && !self.may_restart(false) => return None,
            _ => WorkloadReason::Exited,
        })
    }

    pub(super) fn may_restart(&self, failed: bool) -> bool {
        let record = &self.record;
        let mut restart = record.spec.restart;
        if restart.on_unhealthy && record.is_unhealthy() {
            restart.policy = RestartMode::Always;
        }
        record.desired == DesiredState::Running && restart.allows_restart(failed, record.restarts)
    }

    /// Whether a run that the node interrupted starts again, whatever the restart policy. The leader
    /// would replace the instance and discard its files, which a Compose container keeps.
    pub(super) fn resumes_in_place(&self) -> bool {
        // Only a stack's replicas set `on_unhealthy`. Its hooks do not, and must not be repeated.
        self.record.desired == DesiredState::Running && self.record.spec.restart.on_unhealthy
    }

    pub(crate) fn on_link_lost(&mut self, now: NodeTime) {
        let spec = &self.record.spec;
        // A restart would not bring back a sandbox's processes or its files in memory.
        if spec.is_sandbox() || !spec.is_service_member() || !self.has_run() || self.must_stop() {
            return;
        }
        let since = self.run_since.unwrap_or(now.wall);
        let mut report = RunReport::not_started(since, "the node's service network was recreated");
        report.cause = StopCause::Lost;
        self.record.backoff_steps = 0;
        self.replace_run(report, now);
    }

    /// Stops the current run and starts another, whatever the restart policy.
    pub(super) fn replace_run(&mut self, report: RunReport, now: NodeTime) {
        // Only the leader may start an agent's next run.
        if self.is_agent() {
            self.record.desired = DesiredState::Stopped;
            return;
        }
        self.record.run_abandoned = true;
        self.record.reset_health();
        self.schedule_restart(report, now);
    }

    pub(super) fn schedule_restart(&mut self, last: RunReport, now: NodeTime) {
        let record = &mut self.record;
        let delay = backoff::delay(record.backoff_steps);
        record.backoff_steps = record.backoff_steps.saturating_add(1);
        record.restarts = record.restarts.saturating_add(1);
        record.phase = Some(InstancePhase::Backoff {
            last,
            retry_at: now.wall.after(delay),
        });
        self.start_at = now.boot.after(delay);
    }
}
