//! Selects the resident agents that may cool, and moves their records out of the table and back.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{AgentId, TimeMs};

use crate::limits::{COLD_AGENT_BYTES_MAX, TURNS_IN_MEMORY};
use crate::query::of_agent;
use crate::{
    AgentChange, AgentPhase, AgentRecord, AgentTable, ColdAgent, Record, RecordKey, StepWait,
};

/// The resident agents that may cool.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct IdleIndex {
    footprints: BTreeMap<AgentId, AgentFootprint>,
    /// The agents by the time of their last change of state.
    idle: BTreeSet<(TimeMs, AgentId)>,
}

/// A summary of one agent's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct AgentFootprint {
    bytes: u64,
    /// The records that must stay in memory.
    pins: u32,
    updated: TimeMs,
}

impl AgentFootprint {
    fn may_cool(self) -> bool {
        self.pins == 0 && (1..=COLD_AGENT_BYTES_MAX).contains(&self.bytes)
    }
}

impl IdleIndex {
    pub fn link(&mut self, key: &RecordKey, record: &Record, weight: u64, add: bool) {
        let Some(id) = key.agent() else { return };
        let footprint = self.footprints.entry(id).or_default();
        if footprint.may_cool() {
            self.idle.remove(&(footprint.updated, id));
        }
        let pins = u32::from(must_stay(record));
        if add {
            footprint.bytes += weight;
            footprint.pins += pins;
        } else {
            footprint.bytes -= weight;
            footprint.pins -= pins;
        }
        if let Record::Agent(agent) = record {
            footprint.updated = agent.updated;
        }
        if footprint.may_cool() {
            self.idle.insert((footprint.updated, id));
        } else if footprint.bytes == 0 {
            self.footprints.remove(&id);
        }
    }
}

/// Whether the record has work pending, or is in an index that exists only in memory.
fn must_stay(record: &Record) -> bool {
    match record {
        Record::Agent(agent) => agent.must_stay(),
        Record::Step(step) => match step.wait.as_deref() {
            None | Some(StepWait::Message { .. } | StepWait::Key { .. }) => {
                step.packable_result().is_some()
            }
            Some(_) => true,
        },
        Record::Turn(turn) => turn.steps.iter().any(|it| it.packable_result().is_some()),
        _ => false,
    }
}

impl AgentRecord {
    fn must_stay(&self) -> bool {
        self.run.is_some()
            || self.needs_run()
            || self.cascade
            || self.deleting
            || self.phase == AgentPhase::Parked
            || self.is_model_paused()
            || self.is_filling()
            || self.pending_upgrade().is_some()
            || self.unmeasured_point_bytes() > 0
    }
}

impl AgentTable {
    /// The resident agents that may cool, with the time since which they are idle, earliest first.
    pub fn idle(&self) -> impl ExactSizeIterator<Item = (TimeMs, AgentId)> {
        self.idle_index.idle.iter().copied()
    }

    /// Whether an agent is among those of [`Self::idle`].
    pub fn may_cool(&self, id: AgentId) -> bool {
        let footprint = self.idle_index.footprints.get(&id);
        footprint.is_some_and(|it| it.may_cool())
    }

    /// Whether an agent's journal and turns need no archive, because they will cool with the agent.
    /// Archiving them anyway would create small files for every sleeping agent.
    pub fn cools_whole(&self, id: AgentId) -> bool {
        let footprint = self.idle_index.footprints.get(&id);
        (self.agents.get(&id).zip(footprint)).is_some_and(|(agent, footprint)| {
            let is_busy_and_small = agent.run.is_some() && footprint.bytes <= COLD_AGENT_BYTES_MAX;
            agent.counts.turns < TURNS_IN_MEMORY
                && agent.unmeasured_point_bytes() == 0
                && (footprint.may_cool() || is_busy_and_small)
        })
    }

    /// Copies the records of a resident agent that may cool.
    pub fn to_cold(&self, id: AgentId) -> Option<ColdAgent> {
        let agent = self.agents.get(&id).filter(|_| self.may_cool(id))?;
        let mut records = vec![Record::Agent(agent.clone())];
        records.extend(of_agent(&self.steps, id).cloned().map(Record::Step));
        records.extend(of_agent(&self.stashes, id).cloned().map(Record::Stash));
        records.extend(of_agent(&self.messages, id).cloned().map(Record::Message));
        records.extend(of_agent(&self.timers, id).cloned().map(Record::Timer));
        let subscriptions = of_agent(&self.subscriptions, id).cloned();
        records.extend(subscriptions.map(Record::Subscription));
        let work = of_agent(&self.outside_work, id).cloned();
        records.extend(work.map(Record::OutsideWork));
        records.extend(of_agent(&self.requests, id).cloned().map(Record::Request));
        records.extend(of_agent(&self.turns, id).cloned().map(Record::Turn));
        let archives = of_agent(&self.turn_archives, id).cloned();
        records.extend(archives.map(Record::TurnArchive));
        ColdAgent::new(records)
    }

    /// Drops an agent's records from memory. The caller writes its [`ColdAgent::entry`].
    pub fn evict(&mut self, agent: &ColdAgent) {
        // The agent's own record goes last, because it gives the namespace of the others.
        for record in agent.records().skip(1) {
            self.apply(&AgentChange::Remove(record.key()));
        }
        self.apply(&AgentChange::Remove(RecordKey::Agent(agent.id())));
    }

    /// Makes an agent resident. The caller removes its [`ColdAgent::entry`].
    pub fn admit(&mut self, agent: &ColdAgent) {
        for record in agent.records() {
            self.apply(&AgentChange::Put(record));
        }
    }
}
