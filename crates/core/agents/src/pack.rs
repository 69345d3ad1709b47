//! Moves the large results that records hold inline into blobs, also while their agents run.
//!
//! Such a result is committed with its step, which needs one sync. Later, the results of several
//! steps share one blob, called a pack. The steps stay in memory, so that their names are known.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_types::{AgentId, Millis, TimeMs};

use crate::limits::{BATCH_CHANGES, INLINE_RESULT_AGE, INLINE_RESULTS_KEPT};
use crate::table::update_set;
use crate::{AgentTable, BlobRef, Record, RecordKey, StepRecord, StepResult, Text};

/// Bytes of results that one round moves.
const ROUND_BYTES: u64 = 2 << 20;

/// Results of one agent's steps. Their concatenation is a blob that is stored whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResultPack {
    /// The agent.
    pub agent: AgentId,
    /// The name of each step, and the stored text of its result.
    pub results: Vec<(Text, Text)>,
}

/// The work that frees the memory of the oldest inline results.
#[derive(Debug, Default)]
pub struct PackingRound {
    /// The packs to store.
    pub packs: Vec<ResultPack>,
    /// The agents whose finished turns must be archived.
    pub turns: BTreeSet<AgentId>,
}

/// An index of the steps and finished turns that hold large results inline.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct InlineResults {
    /// The records by their finish time, each with the size of its large results.
    holders: BTreeSet<(TimeMs, RecordKey, u64)>,
    bytes: u64,
}

impl InlineResults {
    pub fn link(&mut self, key: &RecordKey, record: &Record, add: bool) {
        let size = |step: &Arc<StepRecord>| step.packable_result().map_or(0, |it| it.len() as u64);
        let (finished, bytes) = match record {
            Record::Step(step) => (step.finished.unwrap_or(step.started), size(step)),
            Record::Turn(turn) => (turn.finished, turn.steps.iter().map(size).sum()),
            _ => return,
        };
        if bytes > 0 {
            update_set(&mut self.holders, (finished, key.clone(), bytes), add);
            match add {
                true => self.bytes += bytes,
                false => self.bytes -= bytes,
            }
        }
    }
}

impl StepRecord {
    /// The stored text of the result, if it is large and inline.
    pub(crate) fn packable_result(&self) -> Option<&Text> {
        match self.result.as_ref()? {
            StepResult::Value(payload) if payload.is_large() => payload.inline_text(),
            _ => None,
        }
    }
}

impl ResultPack {
    /// Divides the large inline results of these steps into packs.
    pub fn plan<'a>(steps: impl IntoIterator<Item = &'a Arc<StepRecord>>) -> Vec<Self> {
        let mut steps = Vec::from_iter(steps);
        // A replay reads results in this order.
        steps.sort_by_key(|step| (step.agent, step.sequence));
        let (mut packs, mut size) = (Vec::<Self>::new(), 0);
        for step in steps {
            let Some(text) = step.packable_result() else {
                continue;
            };
            let result = (step.name.clone(), text.clone());
            size += text.len();
            match packs.last_mut() {
                Some(pack) if pack.agent == step.agent && size <= BlobRef::MAX_PART => {
                    pack.results.push(result);
                }
                _ => {
                    size = text.len();
                    let (agent, results) = (step.agent, vec![result]);
                    packs.push(Self { agent, results });
                }
            }
        }
        packs
    }

    /// The blob's content.
    pub fn content(&self) -> Vec<u8> {
        Vec::from_iter(self.results.iter().map(|(_, text)| text.as_bytes())).concat()
    }
}

impl AgentTable {
    /// The size of the results above [`crate::limits::INLINE_MAX`] that records hold inline.
    pub fn inline_result_bytes(&self) -> u64 {
        self.inline_results.bytes
    }

    /// Selects the oldest inline results, if there are too many or one is too old.
    pub fn next_packing(&self, now: TimeMs) -> PackingRound {
        let InlineResults { holders, bytes } = &self.inline_results;
        let age_min = match holders.first() {
            _ if *bytes > INLINE_RESULTS_KEPT => Millis(0),
            // Younger results move too, or those of a busy agent would come due one at a time.
            Some((oldest, ..)) if now.since(*oldest) >= INLINE_RESULT_AGE => {
                Millis(INLINE_RESULT_AGE.0 / 2)
            }
            _ => return PackingRound::default(),
        };
        let (mut steps, mut turns, mut taken) = (Vec::new(), BTreeSet::new(), 0);
        for (finished, key, size) in holders.iter().take(BATCH_CHANGES) {
            if taken >= ROUND_BYTES || now.since(*finished) < age_min {
                break;
            }
            taken += size;
            match key {
                RecordKey::Step(agent, name) => steps.extend(self.step(*agent, name)),
                turn => turns.extend(turn.agent()),
            }
        }
        let packs = ResultPack::plan(steps);
        PackingRound { packs, turns }
    }
}
