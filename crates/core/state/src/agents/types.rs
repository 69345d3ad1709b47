//! Converts specs to versions of agent types, and reads their programs.

use std::sync::Arc;

use prism_agents::{
    AgentChange, AgentCommand, AgentName, AgentRecord, AgentType, AgentTypeCommand, NewVersion,
    Payload, Record, Text, TypeSchedule, TypeTemplate,
};
use prism_spec::{AgentProgram, AgentSpec, InstanceSpec};
use prism_types::{AgentId, Name, Rejection, TimeMs};

use crate::State;

/// The deploy of a pinned spec as the type `name`. The caller stores payloads that are blobs.
pub fn new_version(spec: &AgentSpec, name: Name, id: AgentId) -> NewVersion {
    let settings = spec.as_type.clone().unwrap_or_default();
    NewVersion {
        id,
        namespace: spec.program.instance.namespace.clone(),
        name,
        template: TypeTemplate {
            program: spec.program.digest(),
            grace: spec.program.grace(),
            input: spec.input.as_deref().map(Payload::of),
            methods: spec.methods.as_deref().map(Payload::of),
            budget: spec.budget,
        },
        changes_owner: false,
        upgrade: settings.upgrade,
        max_failure_percent: settings.max_failure_percent,
        listing: settings.listing,
        schedule: settings.schedule.map(|timing| TypeSchedule {
            cron: timing.cron.into(),
            time_zone: timing.time_zone.into(),
            key: settings.schedule_key.map(Text::from),
            next_due: None,
            last_due: None,
            cursor: None,
            error: None,
        }),
    }
}

impl State {
    /// The program of a retained version.
    pub fn version_program(&self, of: &AgentType, number: u32) -> Option<&Arc<AgentProgram>> {
        let digest = &of.version(number)?.template.program;
        Some(&self.agent_programs.get(digest)?.program)
    }

    /// The token that deployed the current version, or rolled back to it.
    pub fn agent_type_owner(&self, of: &AgentType) -> Option<&crate::OwnerRecord> {
        self.owner(of.owner_key(of.current))
    }

    /// The IDs under which the owners of all retained versions are stored.
    pub(crate) fn version_owner_keys(&self) -> impl Iterator<Item = prism_types::Id> {
        let types = self.agents.types();
        types.flat_map(|of| of.versions.iter().map(move |it| of.owner_key(it.number)))
    }

    /// The agent that a message to this name reaches. For a new key, it is the record that the agent
    /// would start with, and its ID means nothing.
    ///
    /// # Errors
    /// If there is no such agent, and no type would create it.
    pub fn agent_recipient(
        &self,
        namespace: &Name,
        name: &AgentName,
        now: TimeMs,
    ) -> Result<Arc<AgentRecord>, Rejection> {
        if let Some(agent) = self.agents.named(namespace, name) {
            return Ok(Arc::clone(agent));
        }
        let open = AgentCommand::Type(AgentTypeCommand::Open(namespace.clone(), name.clone()));
        let decision = prism_agents::decide(&self.agents, &open, now)?;
        super::decide::types::check_quota(self, &decision)?;
        let created = decision
            .changes
            .into_iter()
            .find_map(|change| match change {
                AgentChange::Put(Record::Agent(agent)) => Some(agent),
                _ => None,
            });
        Ok(created.expect("opening a missing agent creates it"))
    }

    /// Names a retained version whose spec passes `uses`. With `only_current`, those that are kept
    /// only for rollbacks do not count.
    pub fn agent_type_using(
        &self,
        only_current: bool,
        uses: impl Fn(&InstanceSpec) -> bool,
    ) -> Option<String> {
        self.agents.types().find_map(|of| {
            let mut numbers = of.versions.iter().rev().map(|version| version.number);
            let number = numbers.find(|number| {
                let program = self.version_program(of, *number);
                (!only_current || [of.current, of.serving().number].contains(number))
                    && program.is_some_and(|program| uses(&program.instance))
            })?;
            Some(format!("version {number} of agent type {}", of.name))
        })
    }

    /// Tells the program of a type's agent, or of its sub-agent, which type and key it serves. A fork
    /// serves the key of its first original.
    pub(crate) fn add_type_variables(&self, agent: &AgentRecord, spec: &mut InstanceSpec) {
        if let Some(member) = self.agent_lineage(agent).find(|it| it.membership.is_some())
            && let Some((name, key)) = member.first_name().type_and_key()
        {
            spec.env.extend([
                ("PRISM_AGENT".to_owned(), agent.name.to_string()),
                ("PRISM_AGENT_TYPE".to_owned(), name.to_string()),
                ("PRISM_AGENT_KEY".to_owned(), key.to_owned()),
            ]);
        }
    }
}
