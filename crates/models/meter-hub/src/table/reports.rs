//! Decides which snapshots go to the leader, and applies its receipts. One report is in flight.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use prism_types::Id;
use prism_types::model::{MeterSnapshot, ModelTerms, UsageReceipt};

use super::{MeterPhase, MeterTable};

const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_AFTER_FAILURE: Duration = Duration::from_millis(250);
/// A report takes no more snapshots once it has this many meters and open calls together.
const REPORT_ITEMS: usize = 8_192;

#[derive(Debug)]
struct SentMeter {
    owner: Id,
    was_changed: bool,
}

#[derive(Debug, Default)]
pub(super) struct ReportSchedule {
    /// The meters for the next report.
    due: BTreeSet<Id>,
    in_flight: BTreeMap<Id, SentMeter>,
    /// Set after a failed report.
    retry_at: Option<Instant>,
    /// `None` on a node without meters.
    refresh_at: Option<Instant>,
}

impl ReportSchedule {
    pub(super) fn add_meter(&mut self, meter: Id, now: Instant) {
        self.refresh_at.get_or_insert(now + REFRESH_INTERVAL);
        self.hurry(meter);
    }

    /// Reports a meter without waiting for the next refresh.
    pub(super) fn hurry(&mut self, meter: Id) {
        self.due.insert(meter);
    }

    pub(super) fn has_change_in_flight(&self, meter: Id) -> bool {
        self.in_flight.get(&meter).is_some_and(|it| it.was_changed)
    }

    pub(super) fn next_time(&self, now: Instant) -> Option<Instant> {
        let is_due = self.in_flight.is_empty() && !self.due.is_empty();
        let due_at = is_due.then(|| self.retry_at.unwrap_or(now));
        due_at.into_iter().chain(self.refresh_at).min()
    }
}

impl MeterTable {
    pub(super) fn report_change(&mut self, id: Id) {
        if let Some(meter) = self.meters.get_mut(&id) {
            meter.is_changed = true;
            self.reports.hurry(id);
        }
    }

    /// Selects the changed and final meters, those whose reservations the leader must keep, and one
    /// of each owner for its terms.
    fn refresh(&mut self, now: Instant) {
        let mut owners = BTreeSet::new();
        for (id, meter) in &self.meters {
            let is_first = owners.insert(meter.state.identity.owner);
            let is_busy = meter.is_changed || !meter.state.open.is_empty();
            if is_first || is_busy || meter.phase == MeterPhase::Final {
                self.reports.hurry(*id);
            }
        }
        self.terms.retain(|owner, _| owners.contains(owner));
        self.reports.refresh_at = (!owners.is_empty()).then(|| now + REFRESH_INTERVAL);
    }

    pub(super) fn take_report(&mut self, now: Instant) -> Option<Vec<MeterSnapshot>> {
        if self.reports.refresh_at.is_some_and(|at| at <= now) {
            self.refresh(now);
        }
        let reports = &mut self.reports;
        reports.retry_at.take_if(|at| *at <= now);
        if !reports.in_flight.is_empty() || reports.retry_at.is_some() {
            return None;
        }
        let (mut snapshots, mut items) = (Vec::new(), 0);
        while items < REPORT_ITEMS
            && let Some(id) = reports.due.pop_first()
        {
            if let Some(meter) = self.meters.get_mut(&id) {
                let sent = SentMeter {
                    owner: meter.state.identity.owner,
                    was_changed: std::mem::take(&mut meter.is_changed),
                };
                reports.in_flight.insert(id, sent);
                items += 1 + meter.state.open.len();
                snapshots.push(meter.snapshot());
            }
        }
        (!snapshots.is_empty()).then_some(snapshots)
    }

    /// Takes the result of a [`super::HubStep::Report`], which is `None` if the leader did not answer.
    pub(crate) fn on_receipt(&mut self, receipt: Option<UsageReceipt>, now: Instant) {
        let sent = std::mem::take(&mut self.reports.in_flight);
        let Some(receipt) = receipt else {
            for (id, meter) in sent {
                match meter.was_changed {
                    true => self.report_change(id),
                    false => self.reports.hurry(id),
                }
            }
            self.reports.retry_at = Some(now + RETRY_AFTER_FAILURE);
            return;
        };
        self.prices = receipt.prices;
        for owner in BTreeSet::from_iter(sent.values().map(|meter| meter.owner)) {
            // The leader must decide about each call of work that it does not expect on this node.
            let terms = receipt.terms.get(&owner).cloned();
            let terms = terms.unwrap_or(ModelTerms { is_limited: true });
            self.terms.insert(owner, terms);
            if self.is_unlimited(owner) {
                self.admit_all(owner);
            }
        }
        if sent.values().any(|meter| meter.was_changed) {
            self.admissions.on_reservations_released(now);
        }
        for id in receipt.recorded {
            let meter = self.meters.get(&id);
            if meter.is_some_and(|meter| meter.phase == MeterPhase::Final) {
                self.finish_meter(id);
            }
        }
        // This receipt may have terms for a meter that has left since the last refresh.
        let reports = &mut self.reports;
        reports.refresh_at.get_or_insert(now + REFRESH_INTERVAL);
    }

    /// Reports all changes now. Returns whether the leader has them, and has committed the final ones.
    pub(crate) fn flush(&mut self) -> bool {
        let mut is_done = self.closing.is_idle();
        for (id, meter) in &self.meters {
            if meter.is_changed || meter.phase == MeterPhase::Final {
                self.reports.hurry(*id);
                is_done = false;
            }
            is_done &= !self.reports.has_change_in_flight(*id);
        }
        self.reports.retry_at = None;
        is_done
    }
}
