//! A meter's numbers, totals and calls in progress.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use prism_types::model::{
    CallMetering, MeterSnapshot, ModelCall, ModelSpend, OpenCall, Reservation,
};

use crate::call::CallProgress;
use crate::journal::Journal;
use crate::{MeterIdentity, ToHub};

/// A refusal takes microseconds, so a program that retries in a loop could fill the disk with
/// records. After a burst, one refusal is recorded in each interval.
const REFUSAL_BURST: u32 = 100;
const REFUSAL_INTERVAL: Duration = Duration::from_secs(1);
const TEXT_BYTES_MAX: usize = 1 << 10;

pub(crate) struct Ledger {
    pub journal: Journal,
    pub sent: BTreeMap<u64, (Reservation, Rc<RefCell<CallProgress>>)>,
    pub last_call: u64,
    spent: ModelSpend,
    /// When the allowance for records of refusals will be whole again.
    refusals_until: Instant,
    unrecorded_refusals: u64,
}

impl Ledger {
    pub(crate) fn new(journal: Journal) -> Self {
        Self {
            journal,
            sent: BTreeMap::new(),
            last_call: 0,
            spent: ModelSpend::default(),
            refusals_until: Instant::now(),
            unrecorded_refusals: 0,
        }
    }

    pub(crate) fn next_number(&mut self) -> u64 {
        self.journal.open();
        self.last_call += 1;
        self.last_call
    }

    pub(crate) fn hello(&self, identity: &MeterIdentity) -> ToHub {
        let open = self.sent.iter().map(|(number, (reserved, _))| OpenCall {
            number: *number,
            reserved: *reserved,
            is_admitted: true,
        });
        let snapshot = MeterSnapshot {
            meter: identity.meter,
            owner: identity.owner,
            spent: self.spent,
            last_call: self.last_call,
            open: open.collect(),
            is_final: false,
        };
        ToHub::Hello(identity.clone(), snapshot)
    }

    /// Adds a call to the totals and the journal, and returns the message for the hub.
    pub(crate) fn end(&mut self, number: u64, call: Option<Box<ModelCall>>) -> ToHub {
        self.sent.remove(&number);
        let mut call = call.and_then(|call| self.keep(call));
        let mut bodies = None;
        if let Some(call) = &mut call {
            call.id.number = number;
            self.spent = self.spent.plus(spend_of(call));
            bodies = call.bodies.take();
        }
        let record = call
            .as_deref()
            .cloned()
            .map(|call| Box::new(ModelCall { bodies, ..call }));
        self.journal.finished(number, record, self.spent);
        ToHub::End {
            number,
            spent: self.spent,
            call,
        }
    }

    /// Bounds the size of a record, and the rate of those of refusals.
    fn keep(&mut self, mut call: Box<ModelCall>) -> Option<Box<ModelCall>> {
        let texts = [
            &mut call.message,
            &mut call.context.step,
            &mut call.context.parent_span,
        ];
        for text in texts.into_iter().flatten() {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        }
        if call.metering != CallMetering::Refused {
            return Some(call);
        }
        let now = Instant::now();
        let until = self.refusals_until.max(now) + REFUSAL_INTERVAL;
        if until > now + REFUSAL_INTERVAL * REFUSAL_BURST {
            self.unrecorded_refusals += 1;
            return None;
        }
        self.refusals_until = until;
        if let count @ 1.. = std::mem::take(&mut self.unrecorded_refusals) {
            let note = format!(" (earlier refusals without a record: {count})");
            call.message.get_or_insert_default().push_str(&note);
        }
        Some(call)
    }
}

fn spend_of(call: &ModelCall) -> ModelSpend {
    let used_tokens = call.tokens.input > 0 || call.tokens.output > 0;
    ModelSpend {
        calls: u64::from(call.metering != CallMetering::Refused),
        input_tokens: call.tokens.input,
        output_tokens: call.tokens.output,
        cost: call.cost.unwrap_or_default(),
        unpriced: u64::from(used_tokens && call.cost.is_none()),
        unmetered: u64::from(call.metering == CallMetering::Unmetered),
    }
}
