//! Detects drift: differences between the node's instance records and a driver's inventory (its list of actual runs).
//!
//! An inventory may predate an operation, or reflect an event that has not been delivered yet. A
//! difference therefore counts only if the next inventory also shows one, and the instance had no
//! operation or event in between.

use std::collections::BTreeMap;

use prism_types::{DriftKind, DriftReport, InstanceId};

use super::InstanceManager;
use crate::{Effect, InventoryEntry, NodeTime, ObservedRun};

/// The findings of one driver's last inventory.
#[derive(Debug, Default)]
pub(super) struct InventoryFindings {
    /// Runs without a record, and whether each has been reported.
    pub(super) orphans: BTreeMap<InstanceId, bool>,
    has_unconfirmed_drift: bool,
}

impl InstanceManager {
    /// Whether the last inventory for these kinds showed a difference that needs confirmation.
    pub fn suspects_drift(&self, kinds: &[String]) -> bool {
        self.findings
            .get(kinds)
            .is_some_and(|found| found.has_unconfirmed_drift)
    }

    pub(super) fn on_inventory(
        &mut self,
        kinds: Vec<String>,
        runs: &BTreeMap<InstanceId, InventoryEntry>,
        now: NodeTime,
    ) {
        let previous = self.findings.remove(&kinds).unwrap_or_default();
        let mut findings = InventoryFindings::default();
        for id in runs.keys().filter(|id| !self.instances.contains_key(*id)) {
            let reported = previous.orphans.get(id).copied();
            findings.orphans.insert(*id, reported.is_some());
            match reported {
                None => findings.has_unconfirmed_drift = true,
                Some(false) => self
                    .effects
                    .extend([orphan_report(*id), Effect::RemoveOrphan(*id)]),
                Some(true) => self.effects.push(Effect::RemoveOrphan(*id)),
            }
        }
        let mut confirmed = Vec::new();
        for instance in self.instances.values_mut().filter(|i| i.has_kind(&kinds)) {
            let was_suspected = std::mem::take(&mut instance.drift_suspected);
            match instance.find_drift(runs.get(&instance.record.id)) {
                Some(drift) if was_suspected => {
                    confirmed.push((instance.drift_report(&drift), drift))
                }
                Some(_) => {
                    instance.drift_suspected = true;
                    findings.has_unconfirmed_drift = true;
                }
                None => {}
            }
        }
        for (report, drift) in confirmed {
            let id = report.instance;
            self.effects.push(Effect::Drift(report));
            self.update(id, now, |instance| instance.repair(drift, now));
        }
        self.findings.insert(kinds, findings);
    }

    pub(super) fn on_driver_recovered(
        &mut self,
        kinds: &[String],
        mut runs: BTreeMap<InstanceId, ObservedRun>,
        now: NodeTime,
    ) {
        let deferred = self
            .instances
            .values()
            .filter(|i| i.awaits_driver && i.has_kind(kinds));
        let deferred: Vec<InstanceId> = deferred.map(|instance| instance.record.id).collect();
        for id in deferred {
            self.update(id, now, |instance| instance.recover(runs.remove(&id), now));
        }
        self.on_unclaimed_runs(runs, now);
    }

    /// Handles the recovered runs that no saved record accounts for.
    pub(super) fn on_unclaimed_runs(
        &mut self,
        runs: BTreeMap<InstanceId, ObservedRun>,
        now: NodeTime,
    ) {
        for (id, run) in runs {
            if self.instances.contains_key(&id) {
                self.update(id, now, |instance| instance.on_observed(run, now));
                continue;
            }
            if matches!(run, ObservedRun::Running { .. }) {
                self.effects.push(orphan_report(id));
            }
            self.effects.push(Effect::RemoveOrphan(id));
        }
    }
}

fn orphan_report(instance: InstanceId) -> Effect {
    Effect::Drift(DriftReport {
        instance,
        kind: DriftKind::Orphaned,
        detail: "the node has no record of the instance".to_owned(),
    })
}
