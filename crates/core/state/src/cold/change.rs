//! Changes that move a record between memory and the cold keys, and their encoding.

use std::sync::Arc;

use prism_agents::ColdAgent;
use prism_cold::{ColdEntry, ColdWrite};

use super::work::ColdWork;
use crate::area::AreaChange;
use crate::codec::encode_named;
use crate::jobs::cold::ColdJob;
use crate::{DataFormat, KeyValue, State};

/// A change of where records are kept. It changes nothing that a user can see.
#[derive(Clone, Debug, PartialEq)]
pub enum ColdChange {
    /// A record leaves memory, and its resident keys are deleted.
    Cooled(ColdRecord),
    /// A record returns to memory, and its resident keys are written.
    Warmed(ColdRecord),
    /// The writes under `cold/` that belong to the preceding moves.
    Keys(Arc<[ColdWrite]>),
}

/// A record that moves as a whole.
#[derive(Clone, Debug, PartialEq)]
pub enum ColdRecord {
    /// A finished job.
    Job(Arc<ColdJob>),
    /// An idle agent.
    Agent(Arc<ColdAgent>),
    /// The records that other areas keep about a job or agent.
    Work(Arc<ColdWork>),
}

impl ColdRecord {
    /// The approximate bytes that moving the record adds to a commit.
    pub fn stored_bytes(&self) -> usize {
        self.entry().bytes()
    }

    pub(super) fn entry(&self) -> ColdEntry {
        match self {
            Self::Job(job) => job.entry(),
            Self::Agent(agent) => agent.entry(),
            Self::Work(work) => work.entry(),
        }
    }

    fn resident_records(&self, format: DataFormat) -> Vec<KeyValue> {
        match self {
            Self::Job(job) => job.resident_records(format),
            Self::Agent(agent) => (agent.records())
                .map(|it| (it.key().to_string().into_bytes(), Some(encode_named(&it))))
                .collect(),
            Self::Work(work) => (work.changes(true).iter())
                .flat_map(|change| change.encode(format))
                .collect(),
        }
    }
}

impl AreaChange for ColdChange {
    fn apply(&self, state: &mut State) {
        match self {
            Self::Cooled(ColdRecord::Job(job)) => state.evict_job(job),
            Self::Warmed(ColdRecord::Job(job)) => state.admit_job(job),
            Self::Cooled(ColdRecord::Agent(agent)) => state.agents.evict(agent),
            Self::Warmed(ColdRecord::Agent(agent)) => state.agents.admit(agent),
            Self::Cooled(ColdRecord::Work(work)) => state.apply(&work.changes(false)),
            Self::Warmed(ColdRecord::Work(work)) => state.apply(&work.changes(true)),
            Self::Keys(writes) => {
                state.write_cold(writes.iter().map(|(key, it)| (&**key, it.as_deref())));
            }
        }
    }

    fn encode(&self, format: DataFormat) -> Vec<KeyValue> {
        match self {
            Self::Cooled(record) => (record.resident_records(format).into_iter())
                .map(|(key, _)| (key, None))
                .collect(),
            Self::Warmed(record) => record.resident_records(format),
            Self::Keys(writes) => (writes.iter())
                .map(|(key, value)| (key.clone().into_bytes(), value.clone()))
                .collect(),
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        None
    }
}
