//! Creates agents and sub-agents.

use std::sync::Arc;

use prism_types::{AgentId, Id, Reason, TimeMs, is_default};

use super::{Draft, Result, check_limit, reject};
use crate::limits::{AGENTS_MAX, CHILDREN_MAX, COMMAND_BYTES_MAX};
use crate::name::check_name;
use crate::{
    AgentName, AgentPhase, AgentRecord, CommandReply, Digest, NewAgent, NewChild, ProgramEpochs,
    RecordCounts, Usage,
};

impl Draft<'_> {
    pub fn create(&mut self, new: &NewAgent) -> Result {
        self.check_not_type(new)?;
        if let Some(parent) = new.name.parent() {
            return reject(
                Reason::Invalid,
                format!(
                    "{} names a sub-agent, which only {parent} can spawn; use a name without /",
                    new.name
                ),
            );
        }
        if let Some(id) = self.attach(new)? {
            return Ok(CommandReply::Attached(id));
        }
        self.insert(new)?;
        Ok(CommandReply::Created(new.id))
    }

    pub fn spawn(
        &mut self,
        id: AgentId,
        child: &NewChild,
        request: Digest,
        effect_key: Id,
    ) -> Result<AgentName> {
        let parent = self.agent(id).clone();
        if parent.is_ending() {
            return self.wrong_state(id, "spawn a sub-agent");
        }
        if let Some(entry) = &child.entry.entry {
            check_name("entry", entry)?;
        }
        let command = &child.entry.command;
        let size: usize = command.iter().map(|word| word.len() + 1).sum();
        if size > COMMAND_BYTES_MAX || command.iter().any(|word| word.contains('\0')) {
            return reject(
                Reason::Invalid,
                format!(
                    "a sub-agent's command must have at most {COMMAND_BYTES_MAX} bytes and no NUL character"
                ),
            );
        }
        let new = NewAgent {
            id: self.child_id(effect_key),
            namespace: parent.namespace,
            name: parent.name.child(&child.name)?,
            request,
            program: parent.program,
            external: parent.external,
            grace: parent.grace,
            input: child.input.clone(),
            methods: child.methods.clone(),
            budget: child.budget,
        };
        if self.attach(&new)?.is_none() {
            check_limit(
                parent.counts.children,
                CHILDREN_MAX,
                "children of an agent",
                "delete finished children",
            )?;
            self.insert(&new)?;
            self.update(new.id, |agent| {
                agent.parent = Some(id);
                agent.restored = parent.restored;
                agent.last_node = parent.last_node;
                agent.entry = (!is_default(&child.entry)).then(|| Arc::new(child.entry.clone()));
            });
            self.update(id, |parent| parent.counts.children += 1);
            self.unsettle_child(new.id);
        }
        Ok(new.name)
    }

    /// The ID of the sub-agent that a step with this effect key creates now.
    pub fn child_id(&self, effect_key: Id) -> AgentId {
        AgentId::new(self.now.0, effect_key.0)
    }

    pub fn attach(&self, new: &NewAgent) -> Result<Option<AgentId>> {
        let problem = match self.table.named(&new.namespace, &new.name) {
            None if self.table.agent(new.id).is_none() => return Ok(None),
            None => "was given another agent's id; repeat the request",
            Some(agent) if agent.deleting => "is being deleted; wait until it is gone",
            Some(agent) if agent.request == new.request.short() => return Ok(Some(agent.id)),
            Some(_) => {
                "already exists with a different spec or input; use another name, or upgrade or delete it"
            }
        };
        reject(Reason::Conflict, format!("agent {} {problem}", new.name))
    }

    pub fn insert(&mut self, new: &NewAgent) -> Result<()> {
        check_limit(
            self.table.agent_count(),
            AGENTS_MAX,
            "agents",
            "delete finished agents",
        )?;
        self.check_memory(&new.namespace)?;
        if new.budget.reached(&Usage::default()).is_some() {
            return reject(
                Reason::Invalid,
                "a budget must be above 0; omit it for no limit",
            );
        }
        let agent = AgentRecord::created_from(new, self.now);
        self.agents.insert(new.id, agent);
        Ok(())
    }
}

impl AgentRecord {
    pub(crate) fn created_from(new: &NewAgent, now: TimeMs) -> Self {
        Self {
            id: new.id,
            namespace: new.namespace.clone(),
            name: new.name.clone(),
            parent: None,
            fork: None,
            membership: None,
            program: new.program,
            epochs: ProgramEpochs {
                current: 1,
                ..ProgramEpochs::default()
            },
            request: new.request.short(),
            external: new.external,
            grace: new.grace,
            runners: None,
            entry: None,
            input: new.input.clone().map(Box::new),
            methods: new.methods.clone().map(Box::new),
            queries: None,
            budget: new.budget.boxed(),
            usage: Usage::default(),
            phase: AgentPhase::Active,
            phase_cause: None,
            pause: None,
            model_limit: None,
            parent_paused: false,
            abandoned: false,
            restored: false,
            deleting: false,
            cascade: false,
            fence: 0,
            run: None,
            last_node: None,
            failed_starts: 0,
            due: TimeMs(0),
            directory: None,
            files: None,
            archives: Box::default(),
            archived_mail: Box::default(),
            result: None,
            sequence: 0,
            dropped: 0,
            turns: None,
            skipped_steps: Box::default(),
            journal_extensions: 0,
            lost_ticket: false,
            counts: RecordCounts::default(),
            created: now,
            updated: now,
        }
    }
}
