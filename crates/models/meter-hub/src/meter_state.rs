//! What the node knows about one meter, from its messages or from its journal.

use std::collections::BTreeMap;

use prism_meter::MeterIdentity;
use prism_types::TimeMs;
use prism_types::model::{
    CallContext, CallId, CallMetering, MeterSnapshot, ModelCall, ModelOperation, ModelProvider,
    ModelSpend, OpenCall, Reservation, TokenCounts,
};

const ABANDONED: &str =
    "the run's network relay stopped during the call, so the call counts as its maximum";

/// The model calls of one run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunUsage {
    /// The totals. A call that has not finished counts as its reservation.
    pub spent: ModelSpend,
    /// Why the last refused call was refused.
    pub refusal: Option<String>,
    /// Why the run lacks answers that it asked for, so that its totals understate its work.
    pub shortfall: Option<String>,
}

/// The start of a call, for a record that its meter could not write.
#[derive(Clone, Debug)]
pub(crate) struct CallOrigin {
    pub provider: ModelProvider,
    pub model: String,
    pub started: TimeMs,
    pub context: CallContext,
}

#[derive(Clone, Debug)]
pub(crate) struct UnfinishedCall {
    pub reserved: Reservation,
    pub is_admitted: bool,
    /// `None` if the call began before this daemon.
    pub origin: Option<CallOrigin>,
}

impl UnfinishedCall {
    pub(crate) fn admitted(reserved: Reservation) -> Self {
        Self {
            reserved,
            is_admitted: true,
            origin: None,
        }
    }

    /// A reservation does not distinguish input from output.
    fn maximum(&self) -> ModelSpend {
        ModelSpend {
            calls: 1,
            input_tokens: self.reserved.tokens,
            cost: self.reserved.cost.unwrap_or_default(),
            unpriced: self.reserved.cost.is_none().into(),
            ..ModelSpend::default()
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct MeterState {
    pub identity: MeterIdentity,
    pub spent: ModelSpend,
    pub last_call: u64,
    pub open: BTreeMap<u64, UnfinishedCall>,
    pub refusal: Option<String>,
    /// Why a call was refused for good. Other errors can be retried.
    denial: Option<String>,
    /// The status of the last finished call, if that is an error.
    last_error: Option<u16>,
    /// The API of the last finished call.
    pub provider: Option<ModelProvider>,
}

impl MeterState {
    pub(crate) fn new(identity: MeterIdentity) -> Self {
        Self {
            identity,
            spent: ModelSpend::default(),
            last_call: 0,
            open: BTreeMap::new(),
            refusal: None,
            denial: None,
            last_error: None,
            provider: None,
        }
    }

    pub(crate) fn add_call(&mut self, number: u64, call: UnfinishedCall) {
        self.last_call = self.last_call.max(number);
        self.open.insert(number, call);
    }

    pub(crate) fn end_call(&mut self, number: u64, spent: ModelSpend, call: Option<&ModelCall>) {
        self.last_call = self.last_call.max(number);
        self.open.remove(&number);
        self.spent = self.spent.latest(spent);
        if let Some(call) = call {
            self.provider = Some(call.provider);
            if call.metering == CallMetering::Refused {
                self.refusal.clone_from(&call.message);
                if call.status == Some(402) {
                    self.denial.clone_from(&call.message);
                }
            }
            self.last_error = call.status.filter(|status| *status >= 400);
        }
    }

    /// Replaces the open calls with those of a newer source, and keeps what is known of their start.
    pub(crate) fn replace_open(&mut self, open: impl Iterator<Item = (u64, Reservation)>) {
        let mut known = std::mem::take(&mut self.open);
        for (number, reserved) in open {
            let mut call = UnfinishedCall::admitted(reserved);
            call.origin = known.remove(&number).and_then(|call| call.origin);
            self.add_call(number, call);
        }
    }

    /// Adds the final state of the meter's journal, which also has the messages that were lost.
    pub(crate) fn merge_journal(&mut self, mut journal: Self) {
        // On a full disk, the journal can lack the end of a call that the meter reported.
        if journal.spent.calls < self.spent.calls {
            journal.open = self.open.clone();
        } else {
            self.last_error = journal.last_error;
        }
        self.denial = journal.denial.or(self.denial.take());
        let open = journal.open.iter();
        self.replace_open(open.map(|(number, call)| (*number, call.reserved)));
        self.spent = self.spent.latest(journal.spent);
        self.last_call = self.last_call.max(journal.last_call);
        self.refusal = journal.refusal.or(self.refusal.take());
        self.provider = journal.provider.or(self.provider);
    }

    /// Ends the calls of a meter that has stopped. Returns their records, each with the new totals.
    pub(crate) fn abandon_calls(&mut self, last_write: TimeMs) -> Vec<(ModelCall, ModelSpend)> {
        let mut records = Vec::new();
        for (number, call) in std::mem::take(&mut self.open) {
            self.spent = self.spent.plus(call.maximum());
            let origin = call.origin.unwrap_or_else(|| CallOrigin {
                provider: self.provider.unwrap_or(ModelProvider::OpenAi),
                model: String::new(),
                started: last_write,
                context: CallContext::default(),
            });
            records.push((self.estimate(number, call.reserved, origin), self.spent));
        }
        records
    }

    fn estimate(&self, number: u64, reserved: Reservation, origin: CallOrigin) -> ModelCall {
        ModelCall {
            id: CallId {
                meter: self.identity.meter,
                number,
            },
            namespace: self.identity.namespace.clone(),
            work: self.identity.work,
            run: self.identity.run.clone(),
            started: origin.started,
            provider: origin.provider,
            server: String::new(),
            operation: ModelOperation::Other,
            model: origin.model,
            response_model: None,
            status: None,
            is_stream: false,
            metering: CallMetering::Estimated,
            tokens: TokenCounts {
                input: reserved.tokens,
                ..TokenCounts::default()
            },
            cost: reserved.cost,
            latency_us: 0,
            first_token_us: None,
            message: Some(ABANDONED.to_owned()),
            context: origin.context,
            bodies: None,
        }
    }

    pub(crate) fn snapshot(&self, is_final: bool) -> MeterSnapshot {
        let open = self.open.iter().map(|(number, call)| OpenCall {
            number: *number,
            reserved: call.reserved,
            is_admitted: call.is_admitted,
        });
        MeterSnapshot {
            meter: self.identity.meter,
            owner: self.identity.owner,
            spent: self.spent,
            last_call: self.last_call,
            open: open.collect(),
            is_final,
        }
    }

    pub(crate) fn usage(&self) -> RunUsage {
        let sent = self.open.values().filter(|call| call.is_admitted);
        let denial = self.denial.as_ref();
        let denial = denial.map(|why| format!("a model call was refused: {why}"));
        let error = |status| format!("its last model call failed with status {status}");
        RunUsage {
            shortfall: denial.or_else(|| self.last_error.map(error)),
            spent: sent.fold(self.spent, |sum, call| sum.plus(call.maximum())),
            refusal: self.refusal.clone(),
        }
    }
}
