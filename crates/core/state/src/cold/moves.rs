//! Collects the moves of one decision, with the cold keys that they write.

use std::sync::Arc;

use prism_cold::{ColdEntry, ColdWrites};
use prism_types::Id;

use super::change::ColdRecord;
use super::work::ColdWork;
use crate::{Change, ColdChange, State};

pub(super) struct RecordMoves<'a> {
    state: &'a State,
    changes: Vec<Change>,
    writes: ColdWrites,
    /// The size of the cold keys of the records that cool.
    pub cooled_bytes: usize,
}

impl<'a> RecordMoves<'a> {
    pub fn new(state: &'a State) -> Self {
        Self {
            state,
            changes: Vec::new(),
            writes: ColdWrites::default(),
            cooled_bytes: 0,
        }
    }

    /// Cools a resident job or agent, with the records that other areas keep about it.
    pub fn cool(&mut self, id: Id, record: ColdRecord) {
        let work = ColdWork::of(self.state, id).map(|it| ColdRecord::Work(Arc::new(it)));
        for record in std::iter::once(record).chain(work) {
            for entry in self.entries(&record) {
                self.cooled_bytes += entry.bytes();
                self.writes.add(entry);
            }
            self.changes.push(ColdChange::Cooled(record).into());
        }
    }

    /// The opposite of [`Self::cool`].
    pub fn warm(&mut self, id: Id, record: ColdRecord) {
        let work = self.state.cold_work(id).cloned().map(ColdRecord::Work);
        for record in std::iter::once(record).chain(work) {
            for entry in self.entries(&record) {
                self.writes.remove(entry);
            }
            self.changes.push(ColdChange::Warmed(record).into());
        }
    }

    /// The record's own keys, and those by which lists find an agent.
    fn entries(&self, record: &ColdRecord) -> [ColdEntry; 2] {
        let listed = match record {
            ColdRecord::Agent(agent) => self.state.agent_list_entry(agent.id()),
            ColdRecord::Job(_) | ColdRecord::Work(_) => ColdEntry::default(),
        };
        [record.entry(), listed]
    }

    pub fn into_changes(mut self) -> Vec<Change> {
        if !self.changes.is_empty() {
            let mut writes = self.writes.finish(|key| self.state.cold_total(key));
            crate::jobs::cold::add_file_totals(&self.state.cold_keys, &mut writes);
            self.changes.push(ColdChange::Keys(writes.into()).into());
        }
        self.changes
    }
}
