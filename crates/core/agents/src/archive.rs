//! The part of an idle agent's journal that is kept in a blob instead of memory.

use std::sync::Arc;

use prism_types::{AgentId, Reason, Rejection, TimeMs, named};
use serde::{Deserialize, Serialize};

use crate::limits::ARCHIVE_RECORDS_MAX;
use crate::{AgentTable, BlobRef, Payload, Record, StashRecord, StepRecord};

/// Finished steps and stashes of one agent. A long journal needs several archives.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalArchive {
    /// The agent.
    pub agent: AgentId,
    /// Finished steps.
    pub steps: Vec<Arc<StepRecord>>,
    /// Stashes.
    pub stashes: Vec<Arc<StashRecord>>,
}

impl JournalArchive {
    /// The blob's content.
    pub fn encode(&self) -> Vec<u8> {
        named::append(self, Vec::new()).expect("records are serialisable")
    }

    /// Reads a blob's content.
    pub fn decode(bytes: &[u8]) -> Result<Self, Rejection> {
        named::decode(bytes).map_err(|error| {
            Rejection::new(
                Reason::Internal,
                format!("the archived journal is damaged: {error}"),
            )
        })
    }

    /// The payload blobs that must be kept as long as the archive.
    pub fn blobs(&self) -> impl Iterator<Item = BlobRef> {
        let results = self
            .steps
            .iter()
            .filter_map(|step| step.result.as_ref()?.payload());
        results
            .chain(self.stashes.iter().flat_map(|stash| stash.payloads()))
            .filter_map(Payload::blob)
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = Record> {
        self.steps
            .iter()
            .cloned()
            .map(Record::Step)
            .chain(self.stashes.iter().cloned().map(Record::Stash))
    }
}

impl AgentTable {
    /// Idle resident agents with records to archive, and from when, earliest first.
    pub fn archive_candidates(&self) -> impl Iterator<Item = (TimeMs, AgentId)> {
        self.archivable.iter().copied()
    }

    /// Agents that need to run, each with the next archive to restore.
    pub fn unarchive_candidates(&self) -> impl Iterator<Item = (AgentId, BlobRef)> {
        self.waking.iter().copied()
    }

    /// The next records to archive, if the agent is a candidate.
    pub fn next_archive(&self, agent: AgentId) -> Option<JournalArchive> {
        self.agent(agent)?.archive_at()?;
        let steps: Vec<_> = self
            .steps(agent)
            .filter(|step| !step.is_open())
            .take(ARCHIVE_RECORDS_MAX)
            .cloned()
            .collect();
        let stashes = self
            .stashes(agent)
            .take(ARCHIVE_RECORDS_MAX - steps.len())
            .cloned()
            .collect();
        Some(JournalArchive {
            agent,
            steps,
            stashes,
        })
    }
}
