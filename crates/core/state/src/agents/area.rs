//! Loading, restoring, clock steps and namespace removal for agents.

use prism_agents::{AgentChange, AgentCommand, Record};
use prism_types::{Name, Reason, Rejection};

use crate::area::Area;
use crate::codec::corrupt;
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{Change, CorruptRecord, State};

pub(crate) struct Agents;

impl Agents {
    pub const PREFIXES: &[Prefix] = &[
        Prefix::staged("agents/"),
        Prefix::staged("agent-programs/"),
        Prefix::staged("agent-jobs/"),
    ];
}

impl Area for Agents {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        let mut table = Vec::new();
        for record in records {
            match record.kind {
                "agents" => table.push(record.named()?),
                "agent-programs" => state.put_agent_program(record.id()?, &record.named()?),
                "agent-jobs" => _ = state.agent_job_usage.insert(record.id()?, record.named()?),
                _ => return Err(record.unknown()),
            }
        }
        state.load_agents(table)
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        out.extend(state.agent_changes());
    }

    fn restore_conflicts(&self, state: &State, conflicts: &mut RestoreConflicts) {
        let first = state.agents.agents().next().map(|it| it.name.to_string());
        conflicts.add("agent", state.agents.agent_count(), first);
        let first = state.agents.types().next().map(|it| it.name.to_string());
        conflicts.add("agent type", state.agents.types().count(), first);
        let namespaces = || state.namespaces.0.keys();
        let keys = || namespaces().flat_map(|name| state.agents.keys(name, ""));
        let first = keys().next().map(|it| it.key.to_string());
        conflicts.add("shared key", keys().count(), first);
    }

    fn restore(&self, builder: &mut RestoreBuilder, target: &State) -> Result<(), Rejection> {
        builder.restore_agents(target)
    }

    fn step_clock(&self, d: &mut ChangeBuilder<'_>, step: ClockStep) {
        if let ClockStep::By(by) = step {
            super::decide::notify(d, &AgentCommand::ClockStepped(by));
        }
    }

    fn check_namespace_unused(&self, d: &ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        if let Some(record) = d.state.agents.types().find(|it| it.namespace == *name) {
            let message = format!(
                "namespace {name} still has the agent type {}; remove it with `prismctl agent undeploy`",
                record.name
            );
            return Err(Rejection::new(Reason::WrongState, message));
        }
        super::decide::removal::check_finished(d.state, name)
    }

    fn remove_namespace(&self, d: &mut ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        if d.state.agents.uses_namespace(name) {
            let why = format!(
                "namespace {name} has finished agents or shared keys that must be removed first"
            );
            return Err(Rejection::retryable(Reason::Overloaded, why));
        }
        Ok(())
    }
}

impl State {
    /// Adds the agents and then their other records, once the programs are loaded.
    fn load_agents(&mut self, mut records: Vec<Record>) -> Result<(), CorruptRecord> {
        records.sort_by_key(|record| !matches!(record, Record::Agent(_)));
        for record in records {
            let key = record.key();
            let is_complete = match &record {
                Record::Agent(agent) => self.agent_program(agent).is_some(),
                Record::Type(of) => {
                    let mut versions = of.versions.iter();
                    versions.all(|it| self.version_program(of, it.number).is_some())
                }
                _ => key.agent().is_none_or(|id| self.agents.agent(id).is_some()),
            };
            if !is_complete {
                return Err(corrupt(
                    key.to_string().as_bytes(),
                    "its agent or its program is missing",
                ));
            }
            self.apply_agent_change(&AgentChange::Put(record));
        }
        Ok(())
    }
}
