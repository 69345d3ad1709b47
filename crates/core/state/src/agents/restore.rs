//! Adapts a backup's agents to a new cluster. Resident and cold agents take the same path, one page
//! at a time.

use std::sync::Arc;

use prism_agents::{AgentChange, AgentCommand, AgentRecord, Record, RecordKey, StepRecord};
use prism_types::{AgentId, Rejection};

use super::decide::{runs, types};
use crate::decide::restore::{RestoreBuilder, inconsistent};
use crate::{
    AgentStateChange, AgentStateCommand, Change, Command, DataFormat, InstanceChange, State,
};

/// A restore skips this many fences and key versions, which the old cluster may have used after the backup.
const RESTORE_GAP: u64 = 1 << 32;
/// The number of cold agents that a restore holds in memory.
const PAGE_AGENTS: usize = 256;

impl RestoreBuilder {
    /// `target` is the receiving cluster.
    pub(super) fn restore_agents(&mut self, target: &State) -> Result<(), Rejection> {
        self.end_agent_runs()?;
        self.hold_agents()?;
        self.apply(types::skip_missed(&self.state, self.now));
        self.apply(Vec::from_iter(skip_key_versions(&self.state, target)));
        Ok(())
    }

    fn run_agent_command(&mut self, command: AgentStateCommand) -> Result<(), Rejection> {
        let decided = crate::decide::decide(&self.state, &Command::Agent(command), self.now);
        self.check_cold_reads()?;
        self.apply(decided?.changes);
        Ok(())
    }

    /// Ends the agents' runs. This includes pending runs, whose specs hold outdated fencing tokens.
    fn end_agent_runs(&mut self) -> Result<(), Rejection> {
        let instances = self.state.instances();
        let agent_runs = instances.filter_map(|run| Some((run.parent.agent()?, run.clone())));
        for (agent, mut run) in agent_runs.collect::<Vec<_>>() {
            run.expires = None;
            self.apply(vec![Change::Instance(InstanceChange::Put(run))]);
            self.apply(Vec::from_iter(runs::stop_meter(&self.state, agent)));
            self.run_agent_command(AgentStateCommand::StopRun(agent))?;
            self.run_agent_command(AgentStateCommand::EndRun(agent))?;
        }
        Ok(())
    }

    /// Marks the agents as restored from a backup, and raises their fences. Their jobs are paused at
    /// once, before the scheduler can start them.
    fn hold_agents(&mut self) -> Result<(), Rejection> {
        let table = &self.state.agents;
        let jobs = Vec::from_iter(table.job_steps().filter_map(|step| step.job()));
        if table.agent_count() > 0 || table.types().next().is_some() {
            // An older server would ignore the marks, and this server is the only one so far.
            self.state.meta.data_format = self.state.data_format().max(DataFormat::Volumes);
        }
        // Paging by ID reaches each agent exactly once, even if another agent's mark warms it.
        let mut after = None;
        while let Some(last) = self.hold_page(after)? {
            after = Some(last);
        }
        jobs.into_iter()
            .try_for_each(|job| self.run_agent_command(AgentStateCommand::SyncJob(job)))
    }

    /// Holds the next agents, and returns the ID of the last. Those that were cold cool again,
    /// unless their mark gave them something to do.
    fn hold_page(&mut self, after: Option<AgentId>) -> Result<Option<AgentId>, Rejection> {
        let (mut page, mut cold) = (Vec::new(), Vec::new());
        for agent in self.state.agents.agents_after(after).take(PAGE_AGENTS) {
            if self.state.agent_program(agent).is_none() {
                let why = format!("{}: its program is missing", agent.id);
                return Err(inconsistent(why));
            }
            page.push(agent.id);
            if !self.state.agents.is_resident(agent.id) {
                cold.push(agent.id);
            }
        }
        for id in &page {
            self.run_agent_command(AgentStateCommand::Table(AgentCommand::MarkRestored(*id)))?;
        }
        let fences = page.iter().flat_map(|id| skip_fences(&self.state, *id));
        self.apply(fences.collect());
        self.apply(self.state.cool_agents(&cold));
        self.commit_cold()?;
        Ok(page.last().copied())
    }
}

fn put(record: Record) -> Change {
    Change::Agent(AgentStateChange::Table(AgentChange::Put(record)))
}

/// Raises an agent's fence, also in the steps that it awaits.
fn skip_fences(state: &State, id: AgentId) -> Vec<Change> {
    let Some(agent) = state.agents.agent(id).filter(|agent| agent.fence > 0) else {
        return Vec::new();
    };
    let fence = agent.fence.saturating_add(RESTORE_GAP);
    let mut changes = vec![put(Record::Agent(Arc::new(AgentRecord {
        fence,
        ..(**agent).clone()
    })))];
    let steps = state.agents.steps(id);
    for step in steps.filter(|step| step.awaited == agent.fence) {
        changes.push(put(Record::Step(Arc::new(StepRecord {
            awaited: fence,
            ..(**step).clone()
        }))));
    }
    changes
}

/// Raises the version of shared keys above those of both clusters.
fn skip_key_versions(state: &State, target: &State) -> Option<Change> {
    let version = |of: &State| match of.agents.record(&RecordKey::KeyVersion)? {
        Record::KeyVersion(version) => Some(version),
        _ => None,
    };
    let highest = version(state).max(version(target))?;
    Some(put(Record::KeyVersion(highest.saturating_add(RESTORE_GAP))))
}
