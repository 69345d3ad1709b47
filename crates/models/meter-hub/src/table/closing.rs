//! Follows a meter from its disconnection until the leader has recorded its final totals.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use prism_meter::MeterIdentity;
use prism_types::{Backoff, Id, RunId};

use super::{HubStep, LinkId, MeterPhase, MeterTable, TrackedMeter};
use crate::meter_state::{MeterState, RunUsage};

/// A relay closes its socket shortly before it exits, so the first checks are close together.
const CHECK_BACKOFF: Backoff = Backoff::from_millis(5, 2_000);
/// Each check takes a blocking thread.
const CHECKS_MAX: usize = 8;
/// A task's outcome can be collected after its meter has left the table.
const FINISHED_MAX: usize = 1_024;

#[derive(Debug)]
pub(crate) enum JournalCheck {
    /// The journal is locked or could not be read.
    Unfinished,
    /// The meter has no journal and sent no call. It may still be alive.
    Unused,
    /// The meter has stopped, with this state.
    Final(Box<MeterState>),
}

/// How much the leader knows about a run's calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReportProgress {
    /// Calls are unfinished or unreported.
    Pending,
    /// The leader has the totals, but may not have committed them.
    Reported,
    Recorded,
}

#[derive(Debug, Default)]
pub(super) struct ClosingMeters {
    check_at: BTreeMap<Id, Instant>,
    checking: BTreeSet<Id>,
    unmarked: Vec<MeterIdentity>,
    is_marking: bool,
}

impl ClosingMeters {
    pub(super) fn cancel_check(&mut self, meter: Id) {
        self.check_at.remove(&meter);
    }

    pub(super) fn is_idle(&self) -> bool {
        let is_checked = self.check_at.is_empty() && self.checking.is_empty();
        is_checked && self.unmarked.is_empty() && !self.is_marking
    }

    fn startable_checks(&self) -> impl Iterator<Item = (Id, Instant)> {
        let may_start = |id: &Id| self.checking.len() < CHECKS_MAX && !self.checking.contains(id);
        let checks = self.check_at.iter().filter(move |(id, _)| may_start(id));
        checks.map(|(id, at)| (*id, *at))
    }

    pub(super) fn next_time(&self, now: Instant) -> Option<Instant> {
        let mark_at = (!self.is_marking && !self.unmarked.is_empty()).then_some(now);
        let checks = self.startable_checks().map(|(_, at)| at);
        checks.chain(mark_at).min()
    }
}

impl MeterTable {
    /// Adds a meter that an earlier daemon did not see recorded.
    pub(crate) fn recover(&mut self, state: MeterState, now: Instant) {
        let id = state.identity.meter;
        self.meters.insert(id, TrackedMeter::new(state));
        self.closing.check_at.insert(id, now);
        self.reports.add_meter(id, now);
    }

    pub(crate) fn on_disconnect(&mut self, (link, id): (LinkId, Id), now: Instant) {
        let meter = self.meters.get_mut(&id);
        let Some(meter) = meter.filter(|meter| meter.phase == MeterPhase::Connected(link)) else {
            return;
        };
        meter.phase = MeterPhase::Detached(0);
        meter.state.open.retain(|_, call| call.is_admitted);
        self.admissions.remove_meter(meter.state.identity.owner, id);
        self.closing.check_at.insert(id, now);
    }

    pub(super) fn take_closing_steps(&mut self, now: Instant) -> Vec<HubStep> {
        let (closing, mut steps) = (&mut self.closing, Vec::new());
        let due = closing.startable_checks().filter(|(_, at)| *at <= now);
        for (id, _) in Vec::from_iter(due.take(CHECKS_MAX - closing.checking.len())) {
            closing.check_at.remove(&id);
            if let Some(meter) = self.meters.get(&id) {
                closing.checking.insert(id);
                steps.push(HubStep::Check(Box::new(meter.state.clone())));
            }
        }
        if !closing.is_marking && !closing.unmarked.is_empty() {
            closing.is_marking = true;
            steps.push(HubStep::MarkRecorded(std::mem::take(&mut closing.unmarked)));
        }
        steps
    }

    pub(crate) fn on_checked(&mut self, id: Id, check: JournalCheck, now: Instant) {
        self.closing.checking.remove(&id);
        let Some(meter) = self.meters.get_mut(&id) else {
            return;
        };
        // If the meter has connected since the check began, a later check decides.
        let is_current = !self.closing.check_at.contains_key(&id);
        let (MeterPhase::Detached(checks), true) = (meter.phase, is_current) else {
            return;
        };
        match check {
            JournalCheck::Unfinished => {
                meter.phase = MeterPhase::Detached(checks.saturating_add(1));
                let at = now + CHECK_BACKOFF.delay(checks);
                self.closing.check_at.insert(id, at);
            }
            JournalCheck::Unused => self.finish_meter(id),
            JournalCheck::Final(state) => {
                (meter.state, meter.phase) = (*state, MeterPhase::Final);
                self.report_change(id);
            }
        }
    }

    pub(super) fn finish_meter(&mut self, id: Id) {
        let Some(TrackedMeter { mut state, .. }) = self.meters.remove(&id) else {
            return;
        };
        state.open.clear();
        self.closing.unmarked.push(state.identity.clone());
        if self.finished.len() >= FINISHED_MAX {
            self.finished.pop_front();
        }
        self.finished.push_back(state);
    }

    pub(crate) fn on_marked(&mut self) {
        self.closing.is_marking = false;
    }

    /// Returns the calls of a run whose program has exited, and reports them now if necessary.
    pub(crate) fn settle_run(&mut self, run: &RunId) -> Option<(RunUsage, ReportProgress)> {
        let is_of_run = |state: &MeterState| state.identity.run == *run;
        let Some(meter) = self.meters.values().find(|it| is_of_run(&it.state)) else {
            let state = self.finished.iter().rfind(|state| is_of_run(state))?;
            return Some((state.usage(), ReportProgress::Recorded));
        };
        let (state, id) = (&meter.state, meter.state.identity.meter);
        let is_settled = state.open.is_empty() && !matches!(meter.phase, MeterPhase::Detached(_));
        let progress = if is_settled && state.last_call == 0 {
            ReportProgress::Recorded
        } else if !is_settled || self.reports.has_change_in_flight(id) {
            ReportProgress::Pending
        } else if meter.is_changed {
            self.reports.hurry(id);
            ReportProgress::Pending
        } else {
            ReportProgress::Reported
        };
        Some((state.usage(), progress))
    }
}
