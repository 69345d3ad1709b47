//! Invariant: a restarted daemon adopts every running instance, and a worker stops a run only if the
//! leader no longer wants it, its health check has failed or it is of the wrong revision.

use std::collections::BTreeSet;

use prism_lifecycle::{Effect, Input, SavedInstance};
use prism_types::{DesiredState, DriftKind, Health, InstanceId, InstancePhase};

use super::CheckResult;

/// Compares the records of a running instance before and after recovery.
pub fn check_adoption(
    id: InstanceId,
    before: Option<&SavedInstance>,
    after: Option<&SavedInstance>,
) -> CheckResult {
    let progress = |record: &SavedInstance| {
        (
            record.is_active(),
            record.status().map_or(0, |status| status.restarts),
        )
    };
    if before.is_some() && before.map(progress) == after.map(progress) {
        return Ok(());
    }
    let [before, after] = [before, after].map(|record| record.and_then(SavedInstance::status));
    Err(format!(
        "instance {id} kept running, but recovery changed it from {before:?} to {after:?}"
    ))
}

/// Tracks which runs one worker may stop.
#[derive(Debug, Default)]
pub struct StopPermits {
    protected: BTreeSet<InstanceId>,
    /// Runs that were started outside Prism.
    pub(crate) orphans: BTreeSet<InstanceId>,
}

impl StopPermits {
    /// Permits the stops that the leader asks for.
    pub fn on_input(&mut self, input: &Input) {
        match input {
            Input::Order(order) if order.desired != DesiredState::Running => {
                _ = self.protected.remove(&order.id)
            }
            Input::Wanted(wanted) => self.protected.retain(|id| wanted.contains(id)),
            _ => {}
        }
    }

    /// Checks an effect of the manager.
    pub fn on_effect(&mut self, effect: &Effect) -> CheckResult {
        match effect {
            Effect::Start(request) => _ = self.protected.insert(request.id),
            Effect::Save(record) if is_running_unhealthy(record) => {
                _ = self.protected.remove(&record.id)
            }
            Effect::Stop { id, .. } if self.protected.contains(id) => {
                return Err(format!(
                    "instance {id} is wanted and healthy, but was stopped"
                ));
            }
            Effect::Drift(report) if report.kind == DriftKind::WrongRevision => {
                _ = self.protected.remove(&report.instance)
            }
            Effect::RemoveOrphan(id) if !self.orphans.contains(id) => {
                return Err(format!("instance {id} has a run but no record"));
            }
            _ => {}
        }
        Ok(())
    }
}

fn is_running_unhealthy(record: &SavedInstance) -> bool {
    record.status().is_some_and(|status| {
        status.health == Health::Unhealthy && matches!(status.phase, InstancePhase::Running { .. })
    })
}
