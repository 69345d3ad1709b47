//! Chooses an instance's next driver operation and handles its completion.

use std::sync::Arc;

use prism_spec::{ImageRef, RestartMode};
use prism_types::{BootMs, DesiredState, ExitStatus, Millis, RunReport, StopCause, WorkloadReason};

use super::{ManagedInstance, RunState};
use crate::{Effect, NodeTime, StartRequest, backoff};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DriverOperation {
    Start { cancelled: bool },
    Stop,
    SetPaused(bool),
    Release,
    Destroy,
}

impl ManagedInstance {
    /// Begins the next operation, or sets `wake` if that operation has to wait.
    pub(super) fn begin_operation(
        &mut self,
        default_grace: Millis,
        now: NodeTime,
    ) -> Option<Effect> {
        let id = self.record.id;
        if self.in_flight == Some(DriverOperation::Start { cancelled: false }) && self.must_stop() {
            self.in_flight = Some(DriverOperation::Start { cancelled: true });
            return Some(Effect::CancelStart(id));
        }
        let (operation, due) = self.next_operation(now)?;
        if now.boot < due {
            self.wake = Some(due);
            return None;
        }
        self.in_flight = Some(operation);
        self.drift_suspected = false;
        Some(match operation {
            DriverOperation::Start { .. } => {
                self.run = RunState::Active;
                self.record.run_generation = Some(self.record.generation);
                Effect::Start(StartRequest {
                    id,
                    generation: self.record.generation,
                    spec: Arc::clone(&self.record.spec),
                    fresh: !self.record.has_disk,
                    pinned_image: self.record.pinned_image.clone(),
                })
            }
            DriverOperation::Stop => Effect::Stop {
                id,
                grace: self.record.spec.grace.unwrap_or(default_grace),
            },
            DriverOperation::SetPaused(paused) => Effect::SetPaused(id, paused),
            DriverOperation::Release => {
                self.run = RunState::Idle;
                Effect::Release(id)
            }
            DriverOperation::Destroy => {
                self.record.has_disk = false;
                self.record.pinned_image = None;
                Effect::Destroy(id)
            }
        })
    }

    /// The operation that the instance needs, and the earliest time for it.
    fn next_operation(&self, now: NodeTime) -> Option<(DriverOperation, BootMs)> {
        if self.in_flight.is_some() || self.destroyed || self.awaits_driver {
            return None;
        }
        let operation = match self.run {
            RunState::Active if self.must_stop() => DriverOperation::Stop,
            RunState::Active => DriverOperation::SetPaused(self.record.pause_target?),
            RunState::Finished => DriverOperation::Release,
            RunState::Idle if self.must_destroy() => DriverOperation::Destroy,
            RunState::Idle if self.record.is_active() && !self.start_blocked => {
                // With the previous run's start time, the new run's events would look like replays.
                let gap = Millis(u64::from(self.record.finished_run == Some(now.wall)));
                let due = self.start_at.max(now.boot.after(gap));
                return Some((DriverOperation::Start { cancelled: false }, due));
            }
            _ => return None,
        };
        Some((operation, self.retry_at))
    }

    /// A finished instance with neither a disk nor a restart count has nothing worth keeping.
    fn must_destroy(&self) -> bool {
        let record = &self.record;
        let is_empty = !record.has_disk && record.spec.restart.policy == RestartMode::Never;
        record.desired == DesiredState::Deleted || (is_empty && !record.is_active())
    }

    pub(crate) fn on_prepared(&mut self, pinned_image: Option<ImageRef>) {
        if matches!(self.in_flight, Some(DriverOperation::Start { .. })) {
            self.record.has_disk = true;
            self.record.pinned_image = self.record.pinned_image.take().or(pinned_image);
        }
    }

    pub(crate) fn on_completed(&mut self, result: Result<(), String>, now: NodeTime) {
        match (self.in_flight.take(), result) {
            (Some(operation), Ok(())) => self.on_success(operation, now),
            (Some(operation), Err(error)) => self.on_failure(operation, error, now),
            (None, _) => {}
        }
    }

    pub(crate) fn on_pull_failed(&mut self, error: String, now: NodeTime) {
        self.on_completed(Err(error), now);
        if self.record.cause == Some(WorkloadReason::StartFailed) {
            self.record.cause = Some(WorkloadReason::ImagePullFailed);
        }
    }

    fn on_success(&mut self, operation: DriverOperation, now: NodeTime) {
        self.reset_attempts();
        match operation {
            DriverOperation::Start { .. } if self.record.spec.fetch_only => {
                let report = RunReport {
                    exit: ExitStatus::Code(0),
                    cause: StopCause::None,
                    ..RunReport::not_started(now.wall, "")
                };
                self.finish_run(report, now);
            }
            DriverOperation::Start { .. } => self.record.has_disk = true,
            DriverOperation::SetPaused(paused) => {
                self.record.paused = paused;
                self.record.pause_target.take_if(|target| *target == paused);
            }
            DriverOperation::Stop if self.has_run() => self.run = RunState::Stopping,
            DriverOperation::Stop | DriverOperation::Release => {}
            DriverOperation::Destroy => {
                self.run = RunState::Idle;
                self.record.run_abandoned = false;
                self.destroyed = self.must_destroy();
            }
        }
    }

    fn on_failure(&mut self, operation: DriverOperation, error: String, now: NodeTime) {
        match operation {
            DriverOperation::Start { .. } if self.has_run() && self.stable_at.is_none() => {
                self.finish_run(RunReport::not_started(now.wall, error), now);
            }
            DriverOperation::SetPaused(paused) => {
                self.record.pause_target.take_if(|target| *target == paused);
            }
            // In these two cases, a driver event has already shown the real outcome.
            DriverOperation::Start { .. } => {}
            DriverOperation::Stop if !self.has_run() => {}
            DriverOperation::Stop | DriverOperation::Release | DriverOperation::Destroy => {
                if operation == DriverOperation::Release && !self.has_run() {
                    self.run = RunState::Finished;
                }
                self.retry_at = now.boot.after(backoff::delay(self.failed_attempts));
                self.failed_attempts = self.failed_attempts.saturating_add(1);
            }
        }
    }

    pub(super) fn reset_attempts(&mut self) {
        self.failed_attempts = 0;
        self.retry_at = BootMs(0);
    }
}
