//! Deploys, rolls back and removes agent types, and creates their agents.

use std::sync::Arc;

use prism_types::{AgentId, Name, Reason};

use super::begin::hash_id;
use super::{Draft, Result, check_limit, reject};
use crate::limits::{TYPES_MAX, VERSIONS_KEPT};
use crate::{
    AgentName, AgentType, AgentTypeCommand, CommandReply, NewAgent, NewVersion, Record, RecordKey,
    Trial, TypeMembership, TypeRollout, TypeSchedule, TypeVersion,
};

impl Draft<'_> {
    pub fn type_command(&mut self, command: &AgentTypeCommand) -> Result {
        use AgentTypeCommand as C;
        match command {
            C::Deploy(new) => return self.deploy(new),
            C::Rollback(namespace, name, to) => return self.roll_back(namespace, name, *to),
            C::Open(namespace, name) => {
                let id = self.find_or_create(namespace, name)?;
                return Ok(match self.table.agent(id) {
                    Some(_) => CommandReply::Attached(id),
                    None => CommandReply::Created(id),
                });
            }
            C::Call(call) => {
                let to = self.find_or_create(&call.namespace, &call.to)?;
                self.check_schemas(to, call.schemas.as_ref())?;
                return self.call_from_outside(to, call.id, &call.method, &call.body, call.timeout);
            }
            C::Pause(namespace, name) => {
                let mut record = self.require_type(namespace, name)?;
                record.paused = true;
                self.put_type(record);
            }
            C::Remove(namespace, name, all) => self.remove_type(namespace, name, *all)?,
            C::Fire(firings) => {
                for firing in firings {
                    self.fire_schedule(firing);
                }
                self.tick();
            }
        }
        Ok(CommandReply::Done)
    }

    pub fn agent_type(&self, namespace: &Name, name: &Name) -> Option<Arc<AgentType>> {
        match self.get(&RecordKey::Type(namespace.clone(), name.clone()))? {
            Record::Type(record) => Some(record),
            _ => None,
        }
    }

    pub fn put_type(&mut self, record: AgentType) {
        self.put(Record::Type(Arc::new(record)));
    }

    /// Keeps only a version's first declaration, so that its agents cannot keep rewriting the type.
    pub fn share_methods(&mut self, id: AgentId) {
        let agent = self.agent(id);
        let Some(of) = self.table.type_of(agent) else {
            return;
        };
        let (Some(number), Some(methods)) = (of.undeclared_version(agent), &agent.methods) else {
            return;
        };
        let mut record = AgentType::clone(of);
        if let Some(version) = record.versions.iter_mut().find(|it| it.number == number) {
            version.declared = Some((**methods).clone());
        }
        self.put_type(record);
    }

    fn require_type(&self, namespace: &Name, name: &Name) -> Result<AgentType> {
        match self.agent_type(namespace, name) {
            Some(record) => Ok(Arc::unwrap_or_clone(record)),
            None => reject(
                Reason::NotFound,
                format!("there is no agent type {name} in namespace {namespace}"),
            ),
        }
    }

    fn deploy(&mut self, new: &NewVersion) -> Result {
        let old = self.agent_type(&new.namespace, &new.name);
        let mut record = match &old {
            Some(old) => AgentType::clone(old),
            None => self.new_type(new)?,
        };
        check_not_deleting(&record)?;
        let current = record.version(record.current);
        if new.changes_owner || current.is_none_or(|it| it.template != new.template) {
            self.check_memory(&new.namespace)?;
            let number = record.versions.last().map_or(1, |last| last.number + 1);
            let has_worked = (record.versions.iter())
                .any(|it| !it.untested && it.template.program == new.template.program);
            let declared = (record.versions.iter().rev())
                .filter(|it| it.template.program == new.template.program)
                .find_map(|it| it.declared.clone())
                .filter(|_| new.template.methods.is_none());
            record.versions.push(TypeVersion {
                number,
                template: new.template.clone(),
                schedule: None,
                rejected: false,
                untested: !has_worked,
                has_failed: false,
                declared,
                created: self.now,
            });
            if new.changes_owner {
                record.owned_since = number;
            }
            self.begin_rollout(&mut record, number);
            prune(&mut record);
        } else if record.upgrade != new.upgrade {
            record.sweep = Some(record.prefix());
        }
        record.upgrade = new.upgrade;
        record.max_failure_percent = new.max_failure_percent;
        record.listing.clone_from(&new.listing);
        set_schedule(&mut record, new.schedule.as_ref());
        record.paused = false;
        let reply = CommandReply::Deployed(record.current, old.as_deref() != Some(&record));
        self.put_type(record);
        Ok(reply)
    }

    fn new_type(&self, new: &NewVersion) -> Result<AgentType> {
        let (namespace, name) = (&new.namespace, &new.name);
        if self.table.named(namespace, &name.clone().into()).is_some() {
            return reject(
                Reason::Conflict,
                format!("an agent is already called {name}; give the type another name"),
            );
        }
        let others = self.table.types().filter(|it| it.namespace == *namespace);
        check_limit(
            others.count(),
            TYPES_MAX,
            "agent types in a namespace",
            "remove a type",
        )?;
        Ok(AgentType {
            id: new.id,
            namespace: namespace.clone(),
            name: name.clone(),
            versions: Vec::new(),
            current: 0,
            owned_since: 0,
            upgrade: new.upgrade,
            max_failure_percent: new.max_failure_percent,
            rollout: TypeRollout::default(),
            sweep: None,
            schedule: None,
            listing: new.listing.clone(),
            paused: false,
            deleting: false,
            created: self.now,
        })
    }

    fn begin_rollout(&self, record: &mut AgentType, number: u32) {
        record.rollout = TypeRollout {
            started: self.now,
            is_rollback: number < record.current,
            ..TypeRollout::default()
        };
        record.current = number;
        record.sweep = Some(record.prefix());
    }

    /// Naming the current version retries a halted rollout.
    fn roll_back(&mut self, namespace: &Name, name: &Name, to: u32) -> Result {
        let mut record = self.require_type(namespace, name)?;
        check_not_deleting(&record)?;
        if record.version(to).is_none() {
            return reject(
                Reason::NotFound,
                format!("agent type {name} does not retain a version {to}"),
            );
        }
        let changed = to != record.current || record.rollout.halt.is_some();
        if changed {
            for version in record.versions.iter_mut().filter(|it| it.number >= to) {
                version.rejected = version.number > to;
            }
            self.begin_rollout(&mut record, to);
            record.restore_schedule();
            self.put_type(record);
        }
        Ok(CommandReply::Deployed(to, changed))
    }

    fn remove_type(&mut self, namespace: &Name, name: &Name, with_agents: bool) -> Result<()> {
        let mut record = self.require_type(namespace, name)?;
        match self.table.member_count(record.id) {
            0 => self.remove(RecordKey::Type(namespace.clone(), name.clone())),
            _ if record.deleting => {}
            _ if with_agents => {
                record.deleting = true;
                record.schedule = None;
                record.sweep = Some(record.prefix());
                self.put_type(record);
            }
            _ => {
                return reject(
                    Reason::Conflict,
                    format!("agent type {name} still has agents; remove them first"),
                );
            }
        }
        Ok(())
    }

    /// Like [`Self::known`], for a change of program, which only its type may make.
    pub fn without_type(&self, id: AgentId) -> Result<AgentId> {
        let agent = self.agent(self.known(id)?);
        let Some(of) = self.table.type_of(agent) else {
            return Ok(id);
        };
        let message = format!(
            "agent {} gets its program from its type; use `prismctl agent deploy {}`",
            agent.name, of.name
        );
        reject(Reason::WrongState, message)
    }

    /// Refuses a top-level agent whose sub-agents would have the names of a type's agents.
    pub fn check_not_type(&self, new: &NewAgent) -> Result<()> {
        let first = new.name.as_str().split('/').next().unwrap_or_default();
        let name = first.parse::<Name>().ok();
        match name.and_then(|name| self.table.type_named(&new.namespace, &name)) {
            Some(_) => reject(
                Reason::Conflict,
                format!(
                    "{first} is an agent type; send a message to {first}/KEY, or use another name"
                ),
            ),
            None => Ok(()),
        }
    }

    /// Like [`Self::find`], but creates a missing `TYPE/KEY`.
    pub fn find_or_create(&mut self, namespace: &Name, name: &AgentName) -> Result<AgentId> {
        let is_missing = self.table.named(namespace, name).is_none();
        let of = name
            .parent()
            .filter(|_| is_missing)
            .and_then(|parent| self.agent_type(namespace, &parent.as_str().parse().ok()?));
        let Some(of) = of else {
            return self.find(namespace, name);
        };
        // The ID is derived, so a second message in this command finds the agent in the draft.
        let seed = format!("{}/{name}", of.id);
        let id = AgentId::new(self.now.0, hash_id(seed.as_bytes()).0);
        if self.agents.contains_key(&id) {
            return Ok(id);
        }
        check_not_deleting(&of)?;
        if of.paused {
            return reject(
                Reason::WrongState,
                format!(
                    "agent type {} is paused and creates no agents; deploy it again",
                    of.name
                ),
            );
        }
        let TypeVersion {
            number, template, ..
        } = of.serving().clone();
        self.insert(&NewAgent {
            id,
            namespace: namespace.clone(),
            name: name.clone(),
            request: template.program,
            program: template.program,
            external: false,
            grace: template.grace,
            input: template.input,
            methods: template.methods,
            budget: template.budget,
        })?;
        let membership = TypeMembership {
            of: of.id,
            version: number,
            trial: Trial::Untried,
            moved: false,
            previous: None,
        };
        self.update(id, |agent| agent.membership = Some(Box::new(membership)));
        Ok(id)
    }
}

fn check_not_deleting(record: &AgentType) -> Result<()> {
    if !record.deleting {
        return Ok(());
    }
    reject(
        Reason::WrongState,
        format!(
            "agent type {} is being removed; wait until it is gone",
            record.name
        ),
    )
}

/// Drops the oldest version beyond the limit, but never the one that a rollback would use.
fn prune(record: &mut AgentType) {
    if record.versions.len() > VERSIONS_KEPT {
        let earlier = record.earlier().map(|it| it.number);
        let is_needed = earlier == Some(record.versions[0].number);
        record.versions.remove(usize::from(is_needed));
    }
}

/// Sets the current version's schedule. It has no effect while a halt serves an earlier version.
fn set_schedule(record: &mut AgentType, new: Option<&TypeSchedule>) {
    let current = record.current;
    if let Some(version) = record.versions.iter_mut().find(|it| it.number == current) {
        version.schedule = new.map(TypeSchedule::settings);
    }
    if record.serving().number == current {
        record.schedule = new.map(|it| continued(record, it.clone()));
    }
}

/// An unchanged schedule keeps its progress, including a time that is already due.
fn continued(record: &AgentType, new: TypeSchedule) -> TypeSchedule {
    match &record.schedule {
        Some(old)
            if !record.paused
                && (&old.cron, &old.time_zone, &old.key)
                    == (&new.cron, &new.time_zone, &new.key) =>
        {
            TypeSchedule {
                next_due: old.next_due.min(new.next_due),
                ..old.clone()
            }
        }
        _ => new,
    }
}
