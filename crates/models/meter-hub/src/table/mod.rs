//! The hub's state machine. Events change the table, and [`MeterTable::take_steps`] returns the I/O
//! that is due. The caller reports each step's result as another event.

mod admission;
mod closing;
mod queues;
mod reports;

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use prism_meter::{CallDecision, CallHeld, MeterIdentity};
use prism_types::Id;
use prism_types::model::{
    AdmissionRequest, MeterSnapshot, ModelCall, ModelSpend, ModelTerms, PriceOverrides,
};
use serde::Serialize;

use crate::meter_state::MeterState;
pub(crate) use admission::OPEN_CALLS_MAX;
pub(crate) use closing::{JournalCheck, ReportProgress};

/// Identifies one connection of a meter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LinkId(pub u64);

/// A line for a meter.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum ToMeter {
    Held(CallHeld),
    Decision(Box<CallDecision>),
}

#[derive(Debug)]
pub(crate) enum HubStep {
    /// Send these to the leader, and then call [`MeterTable::on_receipt`].
    Report(Vec<MeterSnapshot>),
    /// Send this to the leader, and then call [`MeterTable::on_admission`].
    Ask(AdmissionRequest),
    /// Find out whether the meter has stopped, and then call [`MeterTable::on_checked`].
    Check(Box<MeterState>),
    /// Mark these meters as recorded, and then call [`MeterTable::on_marked`].
    MarkRecorded(Vec<MeterIdentity>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MeterPhase {
    Connected(LinkId),
    /// The meter has stopped or will reconnect. Has the number of times that it was found alive.
    Detached(u32),
    /// The totals cannot change, but the leader has not committed them.
    Final,
}

#[derive(Debug)]
struct TrackedMeter {
    state: MeterState,
    phase: MeterPhase,
    /// Whether the state has changed since it was last put in a report.
    is_changed: bool,
}

impl TrackedMeter {
    fn new(state: MeterState) -> Self {
        Self {
            state,
            phase: MeterPhase::Detached(0),
            is_changed: true,
        }
    }

    fn snapshot(&self) -> MeterSnapshot {
        self.state.snapshot(self.phase == MeterPhase::Final)
    }
}

#[derive(Debug, Default)]
pub(crate) struct MeterTable {
    meters: BTreeMap<Id, TrackedMeter>,
    /// The leader's last terms for each owner.
    terms: BTreeMap<Id, ModelTerms>,
    prices: PriceOverrides,
    admissions: queues::AdmissionQueues,
    reports: reports::ReportSchedule,
    closing: closing::ClosingMeters,
    /// The latest meters that left the table, oldest first.
    finished: VecDeque<MeterState>,
    replies: Vec<(LinkId, ToMeter)>,
}

impl MeterTable {
    /// Registers a connection. Returns `false` for a meter that is known to have stopped, whose
    /// journal already had everything that the connection can deliver.
    pub(crate) fn on_hello(
        &mut self,
        link: LinkId,
        identity: MeterIdentity,
        snapshot: &MeterSnapshot,
        now: Instant,
    ) -> bool {
        let id = identity.meter;
        let is_final = |meter: &TrackedMeter| meter.phase == MeterPhase::Final;
        let is_recorded = |state: &MeterState| state.identity.meter == id && state.spent.calls > 0;
        if self.meters.get(&id).is_some_and(is_final) || self.finished.iter().any(is_recorded) {
            return false;
        }
        self.admissions.remove_meter(identity.owner, id);
        self.closing.cancel_check(id);
        let meter = self.meters.entry(id);
        let meter = meter.or_insert_with(|| TrackedMeter::new(MeterState::new(identity)));
        meter.phase = MeterPhase::Connected(link);
        meter.is_changed = true;
        let state = &mut meter.state;
        state.spent = state.spent.latest(snapshot.spent);
        state.last_call = state.last_call.max(snapshot.last_call);
        state.replace_open(snapshot.open.iter().map(|it| (it.number, it.reserved)));
        self.reports.add_meter(id, now);
        true
    }

    pub(crate) fn on_end(
        &mut self,
        id: Id,
        (number, spent): (u64, ModelSpend),
        call: Option<&ModelCall>,
    ) {
        let meter = self.meters.get_mut(&id);
        let Some(meter) = meter.filter(|meter| meter.phase != MeterPhase::Final) else {
            return;
        };
        meter.state.end_call(number, spent, call);
        meter.is_changed = true;
        let owner = meter.state.identity.owner;
        self.admissions.remove_call(owner, id, number);
        if !self.is_unlimited(owner) {
            self.reports.hurry(id);
        }
    }

    fn is_unlimited(&self, owner: Id) -> bool {
        self.terms.get(&owner).is_some_and(|it| !it.is_limited)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.meters.is_empty()
    }

    pub(crate) fn snapshots(&self) -> Vec<MeterSnapshot> {
        self.meters.values().map(TrackedMeter::snapshot).collect()
    }

    pub(crate) fn reply(&mut self, link: LinkId, decision: CallDecision) {
        let decision = ToMeter::Decision(Box::new(decision));
        self.replies.push((link, decision));
    }

    pub(crate) fn take_replies(&mut self) -> Vec<(LinkId, ToMeter)> {
        std::mem::take(&mut self.replies)
    }

    pub(crate) fn take_steps(&mut self, now: Instant) -> Vec<HubStep> {
        self.refuse_overdue_calls(now);
        let mut steps = self.take_closing_steps(now);
        steps.extend(self.take_report(now).map(HubStep::Report));
        steps.extend(self.take_requests(now).into_iter().map(HubStep::Ask));
        steps
    }

    /// When [`Self::take_steps`] has work, unless an event comes first.
    pub(crate) fn next_wake(&self, now: Instant) -> Option<Instant> {
        let times = [
            self.next_admission_time(),
            self.reports.next_time(now),
            self.closing.next_time(now),
        ];
        times.into_iter().flatten().min()
    }
}
