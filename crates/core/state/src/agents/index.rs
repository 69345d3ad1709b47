//! Applies agent changes, and queues the agents that need a run.

use std::sync::Arc;

use prism_agents::{AgentChange, AgentPhase, AgentRecord, Digest, ProcessWant, Record, RecordKey};
use prism_spec::AgentProgram;
use prism_types::{AgentId, TimeMs};
use serde::{Deserialize, Serialize};

use crate::state::remove_from;
use crate::{AgentStateChange, Change, State};

/// Pending instances in one [`StartQueue`]. Further agents wait in its backlog without an instance.
pub const PENDING_RUNS_MAX: usize = 64;

/// Identifies the agents that the scheduler treats alike. An agent that fits nowhere therefore
/// delays only agents that would not fit either.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StartQueue {
    /// The scheduling priority.
    pub priority: i32,
    /// The short form of [`AgentProgram::placement_digest`].
    pub placement: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StoredProgram {
    pub program: Arc<AgentProgram>,
    pub queue: StartQueue,
}

impl State {
    #[inline(never)]
    pub(crate) fn put_agent_program(&mut self, digest: Digest, program: &Arc<AgentProgram>) {
        let queue = StartQueue {
            priority: program.priority,
            placement: program.placement_digest().short(),
        };
        let program = Arc::clone(program);
        self.agent_programs
            .insert(digest, StoredProgram { program, queue });
    }

    #[inline(never)]
    pub(crate) fn apply_agent_change(&mut self, change: &AgentChange) {
        if let Some((id, new)) = changed_agent(change) {
            if let Some(old) = self.agents.resident_agent(id)
                && let Some(queue) = self.backlog_of(old)
            {
                remove_from(&mut self.index.agent_backlog, &queue, &position(old));
            }
            if let Some(new) = new
                && let Some(queue) = self.backlog_of(new)
            {
                self.index
                    .agent_backlog
                    .entry(queue)
                    .or_default()
                    .insert(position(new));
            }
        }
        self.agents.apply(change);
    }

    /// The start queue in whose backlog the agent waits, or `None` if it does not need a new instance.
    pub fn backlog_of(&self, agent: &AgentRecord) -> Option<StartQueue> {
        match agent.process_want(agent.due) {
            ProcessWant::Start(_) => Some(self.agent_programs.get(&agent.program)?.queue),
            _ => None,
        }
    }

    /// Every resident record that belongs to agents.
    pub(crate) fn agent_changes(&self) -> impl Iterator<Item = Change> {
        let (programs, jobs) = (self.agent_programs.iter(), self.agent_job_usage.iter());
        programs
            .map(|(digest, stored)| {
                Change::Agent(AgentStateChange::Program(
                    *digest,
                    Arc::clone(&stored.program),
                ))
            })
            .chain(
                self.agents
                    .records()
                    .map(AgentChange::Put)
                    .map(AgentStateChange::Table)
                    .map(Change::Agent),
            )
            .chain(jobs.map(|(job, usage)| Change::Agent(AgentStateChange::JobUsage(*job, *usage))))
    }
}

/// The agent whose own record a change replaces or removes, with the new record.
pub(crate) fn changed_agent(change: &AgentChange) -> Option<(AgentId, Option<&AgentRecord>)> {
    match change {
        AgentChange::Put(Record::Agent(agent)) => Some((agent.id, Some(agent))),
        AgentChange::Remove(RecordKey::Agent(id)) => Some((*id, None)),
        _ => None,
    }
}

/// An agent's sort key in a backlog. A cancelling agent goes first, because its time for cleanup is
/// running out.
fn position(agent: &AgentRecord) -> (TimeMs, AgentId) {
    match agent.phase {
        AgentPhase::Cancelling => (TimeMs(0), agent.id),
        _ => (agent.updated.max(agent.due), agent.id),
    }
}
