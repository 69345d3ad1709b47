//! Runs the hub's state machine against a fake leader, on a simulated clock.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use prism_meter::{CallDecision, MeterIdentity};
use prism_types::model::{
    Admission, AdmissionRequest, CallContext, CallRefusal, MeterSnapshot, ModelTerms,
    PriceOverrides, RefusalCause, UsageReceipt,
};
use prism_types::{Id, Millis, TimeMs};

use super::{identity, request, spend};
use crate::meter_state::MeterState;
use crate::table::{HubStep, JournalCheck, LinkId, MeterTable, ToMeter};

#[derive(Default)]
pub(super) struct FakeLeader {
    pub is_away: bool,
    /// The most calls that may be in progress.
    pub concurrent: Option<usize>,
    /// Overrides `concurrent`.
    pub answer: Option<Admission>,
    pub prices: PriceOverrides,
    pub defers_commits: bool,
    pub reports: Vec<Vec<MeterSnapshot>>,
    pub asked: Vec<u64>,
    admitted: BTreeMap<Id, usize>,
}

pub(super) fn later(cause: RefusalCause) -> Admission {
    let message = "a limit".to_owned();
    Admission::Later(Millis(1_000), CallRefusal { cause, message })
}

impl FakeLeader {
    pub(super) fn allowing(concurrent: usize) -> Self {
        Self {
            concurrent: Some(concurrent),
            ..Self::default()
        }
    }

    fn hear(&mut self, snapshot: &MeterSnapshot) {
        let admitted = snapshot.open.iter().filter(|call| call.is_admitted);
        self.admitted.insert(snapshot.meter, admitted.count());
    }

    pub(super) fn report(&mut self, meters: Vec<MeterSnapshot>) -> UsageReceipt {
        meters.iter().for_each(|snapshot| self.hear(snapshot));
        let terms = ModelTerms {
            is_limited: self.concurrent.is_some(),
        };
        let recorded = meters
            .iter()
            .filter(|it| it.is_final && !self.defers_commits);
        let receipt = UsageReceipt {
            terms: meters.iter().map(|it| (it.owner, terms.clone())).collect(),
            prices: self.prices.clone(),
            recorded: recorded.map(|it| it.meter).collect(),
        };
        self.reports.push(meters);
        receipt
    }

    pub(super) fn admit(&mut self, request: &AdmissionRequest) -> Admission {
        self.hear(&request.snapshot);
        self.asked.push(request.number);
        if let Some(answer) = &self.answer {
            return answer.clone();
        }
        if Some(self.admitted.values().sum()) >= self.concurrent {
            return later(RefusalCause::BudgetReserved);
        }
        *self.admitted.entry(request.snapshot.meter).or_default() += 1;
        Admission::Granted
    }
}

pub(super) struct SimulatedHub {
    pub table: MeterTable,
    pub leader: FakeLeader,
    pub now: Instant,
    pub has_locked_journals: bool,
    pub held: Vec<u64>,
    pub marked: Vec<Id>,
    decisions: Vec<CallDecision>,
}

pub(super) fn link(index: u32) -> (LinkId, Id) {
    (LinkId(index.into()), Id(index.into()))
}

impl SimulatedHub {
    /// Starts with the meter 1.
    pub(super) fn new(leader: FakeLeader) -> Self {
        let mut hub = Self {
            table: MeterTable::default(),
            leader,
            now: Instant::now(),
            has_locked_journals: false,
            held: Vec::new(),
            marked: Vec::new(),
            decisions: Vec::new(),
        };
        hub.hello(identity(1));
        hub
    }

    pub(super) fn hello(&mut self, identity: MeterIdentity) -> bool {
        let link = LinkId(identity.meter.0 as u64);
        let snapshot = MeterState::new(identity.clone()).snapshot(false);
        let is_accepted = self.table.on_hello(link, identity, &snapshot, self.now);
        self.wait(0);
        is_accepted
    }

    pub(super) fn begin_unanswered(&mut self, meter: u32, number: u64) {
        let start = (TimeMs(0), CallContext::default());
        self.table
            .on_begin(link(meter), request(number), start, self.now);
    }

    pub(super) fn begin(&mut self, meter: u32, number: u64) {
        self.begin_unanswered(meter, number);
        self.wait(0);
    }

    pub(super) fn end(&mut self, meter: u32, number: u64) {
        self.table
            .on_end(link(meter).1, (number, spend(number)), None);
        self.wait(0);
    }

    pub(super) fn disconnect(&mut self, meter: u32) {
        self.table.on_disconnect(link(meter), self.now);
        self.wait(0);
    }

    /// Carries out all steps that become due within this time.
    pub(super) fn wait(&mut self, seconds: u64) {
        let until = self.now + Duration::from_secs(seconds);
        for _ in 0..10_000 {
            for (_, reply) in self.table.take_replies() {
                match reply {
                    ToMeter::Held(held) => self.held.push(held.held),
                    ToMeter::Decision(decision) => self.decisions.push(*decision),
                }
            }
            let Some(at) = self.table.next_wake(self.now).filter(|at| *at <= until) else {
                self.now = until;
                return;
            };
            self.now = self.now.max(at);
            for step in self.table.take_steps(self.now) {
                self.perform(step);
            }
        }
        panic!("the table does not come to rest");
    }

    fn perform(&mut self, step: HubStep) {
        let (leader, now) = (&mut self.leader, self.now);
        match step {
            HubStep::Report(meters) => {
                let receipt = (!leader.is_away).then(|| leader.report(meters));
                self.table.on_receipt(receipt, now);
            }
            HubStep::Ask(request) => {
                let answer = (!leader.is_away).then(|| leader.admit(&request));
                self.table.on_admission(request.snapshot.owner, answer, now);
            }
            HubStep::Check(meter) => {
                let id = meter.identity.meter;
                let check = match meter.spent.calls {
                    _ if self.has_locked_journals => JournalCheck::Unfinished,
                    0 => JournalCheck::Unused,
                    _ => JournalCheck::Final(meter),
                };
                self.table.on_checked(id, check, now);
            }
            HubStep::MarkRecorded(meters) => {
                self.marked.extend(meters.iter().map(|it| it.meter));
                self.table.on_marked();
            }
        }
    }

    pub(super) fn decisions(&mut self) -> Vec<CallDecision> {
        std::mem::take(&mut self.decisions)
    }

    /// The new decisions, as each call's number and the cause of its refusal.
    pub(super) fn verdicts(&mut self) -> Vec<(u64, Option<RefusalCause>)> {
        let verdict = |it: CallDecision| (it.number, it.refusal.map(|refusal| refusal.cause));
        self.decisions().into_iter().map(verdict).collect()
    }

    /// The meters in each new report.
    pub(super) fn reported(&mut self) -> Vec<Vec<u128>> {
        let meters = |report: Vec<MeterSnapshot>| report.iter().map(|it| it.meter.0).collect();
        self.leader.reports.drain(..).map(meters).collect()
    }
}
