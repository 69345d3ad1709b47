//! The leader's view of one meter, built from snapshots that arrive in any order.

use std::collections::BTreeMap;

use prism_types::model::{MeterSnapshot, ModelSpend, RefusalCause, Reservation};
use prism_types::{Id, TimeMs};

use crate::models::limits::ModelScope;
use crate::models::record::{MeterMark, ModelAttribution};

/// A call that its meter's totals do not include yet.
#[derive(Clone, Copy, Debug)]
pub(super) enum CallStage {
    /// It has no answer from this leader.
    Asking,
    /// The last answer did not admit it.
    Denied(RefusalCause),
    Admitted(Reservation),
}

#[derive(Debug)]
pub(super) struct LiveMeter {
    pub owner: Id,
    pub attribution: ModelAttribution,
    pub scopes: Vec<ModelScope>,
    /// The highest totals of any snapshot.
    pub spent: ModelSpend,
    pub is_final: bool,
    /// The open calls of the newest snapshot.
    pub calls: BTreeMap<u64, CallStage>,
    pub last_heard: TimeMs,
    last_call: u64,
    committed: ModelSpend,
    is_committed_final: bool,
}

impl LiveMeter {
    pub fn new(owner: Id, attribution: ModelAttribution, mark: Option<&MeterMark>) -> Self {
        let mut meter = Self {
            owner,
            scopes: attribution.scopes(),
            attribution,
            spent: ModelSpend::default(),
            is_final: false,
            calls: BTreeMap::new(),
            last_heard: TimeMs(0),
            last_call: 0,
            committed: ModelSpend::default(),
            is_committed_final: false,
        };
        if let Some(mark) = mark {
            meter.set_mark(mark);
        }
        meter
    }

    pub fn set_mark(&mut self, mark: &MeterMark) {
        (self.committed, self.is_committed_final) = (mark.spent, mark.is_final);
        self.spent = self.spent.latest(mark.spent);
        self.is_final |= mark.is_final;
    }

    /// Returns the causes of the denied calls that have ended.
    pub fn hear(&mut self, snapshot: &MeterSnapshot, now: TimeMs) -> Vec<RefusalCause> {
        let is_outdated =
            snapshot.last_call < self.last_call || snapshot.spent.calls < self.spent.calls;
        self.spent = self.spent.latest(snapshot.spent);
        self.is_final |= snapshot.is_final;
        self.last_heard = now;
        if is_outdated && !self.is_final {
            return Vec::new();
        }
        self.last_call = snapshot.last_call;
        let mut ended = std::mem::take(&mut self.calls);
        for call in snapshot.open.iter().filter(|_| !self.is_final) {
            let stage = match ended.remove(&call.number) {
                _ if call.is_admitted => CallStage::Admitted(call.reserved),
                // A grant may still be on its way to the node.
                known => known.unwrap_or(CallStage::Asking),
            };
            self.calls.insert(call.number, stage);
        }
        let cause = |stage| match stage {
            CallStage::Denied(cause) => Some(cause),
            CallStage::Asking | CallStage::Admitted(_) => None,
        };
        ended.into_values().filter_map(cause).collect()
    }

    /// The growth that the state's totals lack, and the most that the open calls can add.
    pub fn pending(&self) -> [ModelSpend; 2] {
        let mut reserved = ModelSpend::default();
        for stage in self.calls.values() {
            if let CallStage::Admitted(call) = stage {
                reserved = reserved.plus(ModelSpend {
                    input_tokens: call.tokens,
                    cost: call.cost.unwrap_or_default(),
                    ..ModelSpend::default()
                });
            }
        }
        [self.spent.since(self.committed), reserved]
    }

    /// A meter without calls gets no mark.
    pub fn needs_commit(&self) -> bool {
        let has_mark = self.committed != ModelSpend::default();
        self.spent != self.committed || (has_mark && self.is_final != self.is_committed_final)
    }
}
