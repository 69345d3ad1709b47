//! The uncommitted writes of one command, layered over the table.
//!
//! The table's indexes do not include these writes. Code that finds a record through an index must
//! read it again through the draft.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_types::{AgentId, Name, Reason, TimeMs};

use super::{Result, check_limit, reject, runs};
use crate::limits::{BATCH_CHANGES, BATCH_WARMED_BYTES, NAMESPACE_BYTES_MAX};
use crate::{
    AgentChange, AgentName, AgentRecord, AgentRun, AgentTable, Payload, Record, RecordKey,
    StepRecord, StepState, Text,
};

pub(super) struct Draft<'a> {
    pub table: &'a AgentTable,
    pub now: TimeMs,
    pub agents: BTreeMap<AgentId, AgentRecord>,
    /// Writes to other records; `None` deletes.
    pub writes: BTreeMap<RecordKey, Option<Record>>,
    pub deleted: BTreeSet<AgentId>,
    pub cascades: BTreeSet<AgentId>,
    pub notices: Vec<AgentChange>,
    /// The agent whose program ended a turn, and whether the turn succeeded.
    pub ended_turn: Option<(AgentId, bool)>,
    /// The size of the cold agents among `agents`, whose records the commit writes again.
    warmed_bytes: u64,
}

impl<'a> Draft<'a> {
    pub fn new(table: &'a AgentTable, now: TimeMs) -> Self {
        Self {
            table,
            now,
            agents: BTreeMap::new(),
            writes: BTreeMap::new(),
            deleted: BTreeSet::new(),
            cascades: BTreeSet::new(),
            notices: Vec::new(),
            ended_turn: None,
            warmed_bytes: 0,
        }
    }

    pub fn known(&self, id: AgentId) -> Result<AgentId> {
        match self.table.agent(id) {
            Some(_) => Ok(id),
            None => reject(Reason::NotFound, format!("agent {id} does not exist")),
        }
    }

    pub fn find(&self, namespace: &Name, name: &AgentName) -> Result<AgentId> {
        match self.table.named(namespace, name) {
            Some(agent) => Ok(agent.id),
            None => reject(
                Reason::NotFound,
                format!("agent {name} does not exist in namespace {namespace}"),
            ),
        }
    }

    /// The agent must exist: `id` comes from [`Self::known`], [`Self::find`] or a dependent record.
    pub fn agent(&self, id: AgentId) -> &AgentRecord {
        self.agents
            .get(&id)
            .unwrap_or_else(|| self.table.existing(id))
    }

    /// Edits an agent, and schedules a cascade if other records depend on the change.
    pub fn update(&mut self, id: AgentId, edit: impl FnOnce(&mut AgentRecord)) {
        let triggers = |a: &AgentRecord| {
            [
                a.is_paused(),
                a.is_ending(),
                a.can_continue(),
                a.is_finished(),
                a.deleting,
                a.deleting && a.run.is_none() && a.counts.children == 0,
            ]
        };
        let agent = self.agents.entry(id).or_insert_with(|| {
            self.warmed_bytes += self.table.cold_agent(id).map_or(0, |cold| cold.bytes());
            AgentRecord::clone(self.table.existing(id))
        });
        let before = triggers(agent);
        edit(agent);
        if triggers(agent) != before {
            agent.cascade = true;
            self.cascades.insert(id);
        }
    }

    pub fn update_run(&mut self, id: AgentId, edit: impl FnOnce(&mut AgentRun)) {
        self.update(id, |agent| {
            if let Some(run) = &mut agent.run {
                edit(run);
            }
        });
    }

    pub fn next_sequence(&mut self, id: AgentId) -> u64 {
        self.update(id, |agent| agent.sequence += 1);
        self.agent(id).sequence
    }

    /// Reads a record other than an agent.
    pub fn get(&self, key: &RecordKey) -> Option<Record> {
        self.writes
            .get(key)
            .cloned()
            .unwrap_or_else(|| self.table.record(key))
    }

    pub fn step(&self, id: AgentId, name: &Text) -> Option<StepRecord> {
        match self.get(&RecordKey::Step(id, name.clone()))? {
            Record::Step(step) => Some(Arc::unwrap_or_clone(step)),
            _ => None,
        }
    }

    pub fn still_waiting(&self, step: &StepRecord) -> Option<StepRecord> {
        self.step(step.agent, &step.name)
            .filter(|step| step.state == StepState::Waiting)
    }

    pub fn open_steps(&self, id: AgentId) -> Vec<StepRecord> {
        self.table
            .open_steps(id)
            .filter_map(|step| self.step(id, &step.name))
            .filter(StepRecord::is_open)
            .collect()
    }

    pub fn put(&mut self, record: Record) {
        self.write(record.key(), Some(record));
    }

    pub fn put_step(&mut self, step: StepRecord) -> Arc<StepRecord> {
        let step = Arc::new(step);
        self.put(Record::Step(step.clone()));
        step
    }

    pub fn remove(&mut self, key: RecordKey) {
        self.write(key, None);
    }

    fn write(&mut self, key: RecordKey, new: Option<Record>) {
        let old = self.get(&key);
        if old == new {
            return;
        }
        if let Some(id) = key.agent() {
            self.update(id, |agent| {
                agent.counts.add(old.as_ref(), -1);
                agent.counts.add(new.as_ref(), 1);
            });
        }
        self.writes.insert(key, new);
    }

    /// Whether work that can wait should be left to the next tick.
    pub fn is_full(&self) -> bool {
        self.agents.len() + self.writes.len() >= BATCH_CHANGES || self.has_warmed_batch()
    }

    /// Whether further cold agents should be left to the next tick.
    pub fn has_warmed_batch(&self) -> bool {
        self.warmed_bytes >= BATCH_WARMED_BYTES
    }

    /// Stops a command early that would otherwise decode gigabytes before the state rejects it.
    pub fn check_warmed(&self) -> Result<()> {
        crate::check_warming(self.warmed_bytes)
    }

    pub fn check_memory(&self, namespace: &Name) -> Result<()> {
        check_limit(
            self.table.namespace_bytes(namespace) >> 20,
            NAMESPACE_BYTES_MAX >> 20,
            "MiB of agent data in a namespace",
            "stash, or delete agents or keys",
        )
    }

    /// Orders the changes so that an agent exists whenever its dependent records do.
    pub fn into_changes(mut self) -> Result<Vec<AgentChange>> {
        let mut changes = Vec::new();
        let kept = (self.agents.values()).filter(|it| !self.deleted.contains(&it.id));
        let held = Vec::from_iter(kept.filter(|it| self.has_held_step(it)).map(|it| it.id));
        for (id, mut agent) in self.agents {
            if self.deleted.contains(&id) {
                continue;
            }
            runs::plan_stop(&mut agent, held.contains(&id), self.now);
            let old = self.table.agent(id).map(Arc::as_ref);
            if old == Some(&agent) {
                continue;
            }
            let wants = |a: &AgentRecord| {
                (
                    a.process_want(self.now),
                    a.job_want(false),
                    a.job_want(true),
                )
            };
            if old.map(wants) != Some(wants(&agent)) {
                self.notices.push(AgentChange::Reconcile(id));
            }
            let from = old.map(AgentRecord::state);
            let moved = from != Some(agent.state());
            if moved {
                agent.updated = self.now;
            }
            let agent = Arc::new(agent);
            if moved {
                self.notices
                    .push(AgentChange::Transition(from, agent.clone()));
            }
            changes.push(AgentChange::Put(Record::Agent(agent)));
        }
        changes.extend(
            self.writes
                .into_iter()
                .map(|(key, record)| record.map_or(AgentChange::Remove(key), AgentChange::Put)),
        );
        for change in &changes {
            if let AgentChange::Put(record) = change {
                record.payloads().try_for_each(Payload::check)?;
            }
        }
        changes.extend(
            self.deleted
                .into_iter()
                .map(|id| AgentChange::Remove(RecordKey::Agent(id))),
        );
        changes.append(&mut self.notices);
        Ok(changes)
    }
}
