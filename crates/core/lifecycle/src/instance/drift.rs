//! Compares an instance with its entry in a driver's inventory, and repairs a difference.

use prism_types::{DriftKind, DriftReport, Millis, RunReport, StopCause, TimeMs};

use super::{ManagedInstance, RunState};
use crate::{InventoryEntry, NodeTime, ObservedRun};

/// A difference between an instance and its runtime. Times are the start times of runs.
#[derive(Debug)]
pub(crate) enum RunDrift {
    Missing(TimeMs),
    UnreportedExit(RunReport),
    UnorderedStart(TimeMs),
    UnorderedRestart(TimeMs),
    WrongGeneration(TimeMs),
}

impl RunDrift {
    fn describe(&self) -> (DriftKind, &'static str) {
        use DriftKind::{Missing, WrongRevision, WrongState};
        match self {
            Self::Missing(_) => (Missing, "the runtime no longer has the instance"),
            Self::UnreportedExit(_) => (WrongState, "the instance exited without an event"),
            Self::UnorderedStart(_) => (WrongState, "the instance was started outside Prism"),
            Self::UnorderedRestart(_) => (WrongState, "the instance was restarted outside Prism"),
            Self::WrongGeneration(_) => {
                (WrongRevision, "another version of the instance was running")
            }
        }
    }
}

impl ManagedInstance {
    pub(crate) fn find_drift(&self, entry: Option<&InventoryEntry>) -> Option<RunDrift> {
        if self.in_flight.is_some() || self.awaits_driver {
            return None;
        }
        let Some(entry) = entry.filter(|entry| !self.is_replay(&entry.run)) else {
            // A run that has not started yet may still be queued in the runtime.
            return self
                .run_since
                .filter(|_| self.has_run())
                .map(RunDrift::Missing);
        };
        let since = match &entry.run {
            ObservedRun::Exited(report) => return Some(RunDrift::UnreportedExit(report.clone())),
            ObservedRun::Running { since } => *since,
        };
        if !self.has_run() {
            return Some(RunDrift::UnorderedStart(since));
        }
        let generations = entry.generation.zip(self.record.run_generation);
        if generations.is_some_and(|(found, started)| found != started) && !self.must_stop() {
            return Some(RunDrift::WrongGeneration(since));
        }
        (self.run_since? != since).then_some(RunDrift::UnorderedRestart(since))
    }

    pub(crate) fn drift_report(&self, drift: &RunDrift) -> DriftReport {
        let (kind, detail) = drift.describe();
        DriftReport {
            instance: self.record.id,
            kind,
            detail: detail.to_owned(),
        }
    }

    pub(crate) fn repair(&mut self, drift: RunDrift, now: NodeTime) {
        let (_, detail) = drift.describe();
        let lost = |since: TimeMs| RunReport {
            cause: StopCause::Lost,
            ..RunReport::not_started(since, detail)
        };
        match drift {
            RunDrift::Missing(since) => self.on_observed(ObservedRun::Exited(lost(since)), now),
            RunDrift::UnreportedExit(report) => self.on_observed(ObservedRun::Exited(report), now),
            RunDrift::UnorderedStart(since) => {
                self.on_observed(ObservedRun::Running { since }, now)
            }
            // The new run is adopted, and must pass its health check again.
            RunDrift::UnorderedRestart(since) => {
                self.record.finished_run = self.run_since;
                self.run = RunState::Active;
                self.stable_at = None;
                self.on_running(since, Millis(0), now);
            }
            RunDrift::WrongGeneration(since) => {
                self.run_since = Some(since);
                self.replace_run(lost(since), now);
            }
        }
    }
}
