//! Keeps the list of an agent's outside work.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_types::AgentId;

use super::{Draft, Result, check_limit};
use crate::limits::{FINISH_WRITES_MAX, OUTSIDE_WORK_MAX, PAST_TURNS_WORK_KEPT};
use crate::name::{check_name, check_text, truncate};
use crate::{OutsideWork, OutsideWorkChange, Record, RecordKey, StepRecord};

impl Draft<'_> {
    /// The agent's outside work, with this command's changes.
    pub fn outside_work(&self, id: AgentId) -> Vec<Arc<OutsideWork>> {
        let stored = self.table.outside_work(id);
        let stored = stored.map(|it| RecordKey::OutsideWork(id, it.key.clone()));
        let written = self.writes.range(RecordKey::OutsideWork(id, "".into())..);
        let written = written
            .map(|(key, _)| key.clone())
            .take_while(|key| matches!(key, RecordKey::OutsideWork(of, _) if *of == id));
        let keys = BTreeSet::from_iter(stored.chain(written));
        Vec::from_iter(keys.iter().filter_map(|key| match self.get(key)? {
            Record::OutsideWork(work) => Some(work),
            _ => None,
        }))
    }

    /// The outside work that the open turn has started.
    pub fn turn_work(&self, id: AgentId) -> Vec<Arc<OutsideWork>> {
        let mut work = self.outside_work(id);
        work.retain(|it| self.agent(id).is_turn_work(it));
        work
    }

    /// Records the reports of a step's attempt.
    pub fn change_outside_work(
        &mut self,
        step: &StepRecord,
        changes: &[OutsideWorkChange],
    ) -> Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        let id = step.agent;
        let is_in_turn = step.turn != 0 && step.turn == self.turn_of_new_step(id, &step.name);
        let advice = "report them in several steps";
        check_limit(
            changes.len() - 1,
            FINISH_WRITES_MAX,
            "changes of outside work",
            advice,
        )?;
        let mut growth = 0;
        for change in changes {
            let (OutsideWorkChange::Started { key, .. } | OutsideWorkChange::Ended(key)) = change;
            check_name("key of outside work", key)?;
            let stored = RecordKey::OutsideWork(id, key.clone());
            growth -= isize::from(self.get(&stored).is_some());
            let OutsideWorkChange::Started {
                description, note, ..
            } = change
            else {
                self.remove(stored);
                continue;
            };
            check_text("note of outside work", note)?;
            growth += 1;
            self.put(Record::OutsideWork(Arc::new(OutsideWork {
                agent: id,
                key: key.clone(),
                description: truncate(description),
                note: note.clone(),
                fiber: step.name.rsplit_once('/').map_or("", |it| it.0).into(),
                turn: self.agent(id).turn_ordinal().filter(|_| is_in_turn),
            })));
        }
        if growth > 0 {
            check_limit(
                self.table.outside_work(id).count(),
                OUTSIDE_WORK_MAX,
                "unfinished tasks outside Prism",
                "answer or cancel some",
            )?;
        }
        if self.agent(id).turn_cleanup().is_some() && self.turn_work(id).is_empty() {
            self.end_turn_cleanup(id);
        }
        Ok(())
    }

    /// Forgets the oldest work of finished turns. A conversation may leave any number of questions open.
    pub fn trim_outside_work(&mut self, id: AgentId) {
        let mut work = self.outside_work(id);
        work.retain(|it| it.turn.is_some());
        work.sort_by_key(|it| it.turn);
        for old in work.iter().rev().skip(PAST_TURNS_WORK_KEPT) {
            self.remove(RecordKey::OutsideWork(id, old.key.clone()));
        }
    }
}
