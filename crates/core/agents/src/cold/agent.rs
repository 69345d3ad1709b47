//! The records of one cold agent, and the keys that they contribute.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_cold::ColdEntry;
use prism_types::{AgentId, Reason, Rejection, named};

use super::{blobs, key};
use crate::table::WaitKey;
use crate::{AgentRecord, AgentTable, Record};

/// All records of one idle agent.
#[derive(Clone, Debug, PartialEq)]
pub struct ColdAgent {
    agent: Arc<AgentRecord>,
    /// Has this agent alone, so the code that reads a resident agent also reads a cold one.
    table: AgentTable,
}

impl ColdAgent {
    /// Returns `None` unless the records belong to one agent, and that agent may be cold.
    pub fn new(records: impl IntoIterator<Item = Record>) -> Option<Self> {
        Self::of_records(Vec::from_iter(records)).filter(|it| it.table.may_cool(it.id()))
    }

    /// Decodes the value of a key under [`key::COLD_RECORD_PREFIX`].
    ///
    /// # Errors
    /// If the value is damaged.
    pub fn decode(bytes: &[u8]) -> Result<Self, Rejection> {
        let damaged = |why: &str| {
            let message = format!("the agent's records are damaged: {why}");
            Rejection::new(Reason::Internal, message)
        };
        let records = named::decode(bytes).map_err(|error| damaged(&error.to_string()))?;
        Self::of_records(records).ok_or_else(|| damaged("they do not belong to one agent"))
    }

    /// Accepts any size, so that a release with a lower limit still reads what an earlier one wrote.
    fn of_records(records: Vec<Record>) -> Option<Self> {
        let agent = records.iter().find_map(|record| match record {
            Record::Agent(agent) => Some(Arc::clone(agent)),
            _ => None,
        })?;
        let is_own = |record: &Record| record.key().agent() == Some(agent.id);
        let is_one_agent = records.iter().all(is_own);
        is_one_agent.then(|| Self {
            agent,
            table: AgentTable::load(records),
        })
    }

    /// The agent's ID.
    pub fn id(&self) -> AgentId {
        self.agent.id
    }

    /// The agent's own record.
    pub fn agent(&self) -> &Arc<AgentRecord> {
        &self.agent
    }

    /// A table in which this agent alone is resident.
    pub fn table(&self) -> &AgentTable {
        &self.table
    }

    /// The agent's own record, followed by its other records.
    pub fn records(&self) -> impl Iterator<Item = Record> {
        self.table.records()
    }

    /// The estimated memory of the records.
    pub fn bytes(&self) -> u64 {
        self.table.namespace_bytes(&self.agent.namespace)
    }

    /// The agent's value, index keys and shares of totals.
    pub fn entry(&self) -> ColdEntry {
        let mut entry = ColdEntry::default();
        let records = Vec::from_iter(self.records());
        entry.record(
            key::COLD_RECORD_PREFIX.to_owned() + &self.id().to_string(),
            &records,
        );
        self.add_indexes(&mut entry);
        self.add_waits(&mut entry);
        self.add_totals(&mut entry);
        let mut roots = BTreeSet::new();
        self.table
            .visit_blobs(|_, kind, blob| _ = roots.insert((kind, blob)));
        blobs::add_roots(&mut entry, &self.agent.namespace, &roots);
        entry
    }

    fn add_indexes(&self, entry: &mut ColdEntry) {
        let (agent, id) = (&*self.agent, self.id());
        let namespace = &agent.namespace;
        entry.record(key::names(namespace) + agent.name.as_str(), &id);
        let members = key::class_members(&agent.class());
        entry.record(format!("{members}{id}"), &agent.name);
        if let Some(parent) = agent.parent {
            entry.index(format!("{}{id}", key::children(parent)));
        }
        if let Some(family) = agent.joined_family() {
            entry.index(format!("{}{id}", key::forks(family)));
        }
        if let Some(at) = agent.retained_since() {
            entry.index(format!("{}{:016x}{id}", key::finished(namespace), at.0));
        }
        if agent.is_halted() {
            entry.index(format!("{}{id}", key::halted(namespace)));
            entry.total(format!("{}{namespace}", key::HALTED_COUNTS), 1);
        }
    }

    /// Adds the keys through which a tick, a topic or a shared key finds the agent.
    fn add_waits(&self, entry: &mut ColdEntry) {
        let id = self.id();
        if let Some((at, _)) = self.table.deadlines.first() {
            for prefix in [key::DEADLINES, &key::deadlines(&self.agent.namespace)] {
                entry.index(format!("{prefix}{:016x}{id}", at.0));
            }
        }
        for (namespace, topic, _) in &self.table.subscribers {
            entry.index(format!("{}{id}", key::subscribers(namespace, topic)));
        }
        let mut watches = BTreeMap::<String, u64>::new();
        for (event, ..) in &self.table.waiters {
            if let WaitKey::Key(namespace, name) = event {
                *watches.entry(key::watchers(namespace, name)).or_default() += 1;
            }
        }
        for (prefix, steps) in watches {
            entry.record(format!("{prefix}{id}"), &steps);
        }
    }

    fn add_totals(&self, entry: &mut ColdEntry) {
        let agent = &*self.agent;
        let (namespace, state) = (&agent.namespace, agent.state());
        entry.total(format!("{}{state}", key::STATES), 1);
        entry.total(format!("{}{namespace}/{state}", key::NAMESPACES), 1);
        entry.total(key::classes(&agent.program) + &key::json(&agent.class()), 1);
        let bytes = agent.directory_bytes();
        entry.total(format!("{}{namespace}", key::DIRECTORY_BYTES), bytes);
        if let bytes @ 1.. = self.table.fork_point_bytes(agent.id) {
            entry.total(format!("{}{namespace}", key::POINT_BYTES), bytes);
        }
        for past in agent.past_programs() {
            entry.total(format!("{}{}", key::PAST_PROGRAMS, past.program), 1);
        }
        if let Some((of, standing)) = agent.standing() {
            entry.total(key::standings(of) + &key::json(&standing), 1);
        }
    }
}
