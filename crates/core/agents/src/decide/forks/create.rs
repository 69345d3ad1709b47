//! Creates a top-level fork from a kept point, together with its program and first messages.

use prism_types::{AgentId, Reason, Rejection};

use super::copy::check_obstacle;
use crate::decide::{Draft, Result, check_limit, reject};
use crate::limits::FORKS_MAX;
use crate::{
    AgentPhase, AgentRecord, Budget, CommandReply, NewAgent, NewFork, PendingUpgrade, Trial,
    TypeMembership,
};

impl Draft<'_> {
    pub fn fork(&mut self, new: &NewFork) -> Result {
        let (table, point) = (self.table, &*new.point);
        let original = &**table.existing(self.known(new.original)?);
        if original.parent.is_some() {
            return Err(table.missing_fork_point(original, None));
        }
        let version = program_of(original, new)?;
        let agent = NewAgent {
            id: new.id,
            namespace: original.namespace.clone(),
            name: new.name.clone(),
            request: new.request,
            program: version.program,
            external: original.external,
            grace: version.grace,
            input: original.input.as_deref().cloned(),
            methods: version.methods,
            budget: Budget::default(),
        };
        self.check_fork_name(original, &agent)?;
        if let Some(id) = self.attach(&agent)? {
            return Ok(CommandReply::Attached(id));
        }
        self.check_point(original, new)?;
        self.check_family(original, new.id)?;
        self.insert(&agent)?;
        self.copy_point(new.id, original, point, new.keeps_triggers);
        let membership = original.membership.as_deref().map(|old| TypeMembership {
            trial: Trial::Untried,
            moved: true,
            previous: None,
            ..*old
        });
        self.update(new.id, |fork| {
            fork.membership = membership.map(Box::new);
            // Prism cannot start an external agent's process, so there is none to save.
            if fork.external {
                fork.phase = AgentPhase::Active;
            }
        });
        match new.keeps_triggers {
            true => self.copy_triggers(new.id, point)?,
            false => self.warn_of_triggers(new.id, point),
        }
        for message in &new.messages {
            let sent = self.post(new.id, None, message.subject.as_ref(), &message.body, None)?;
            self.update(new.id, |fork| {
                if let Some(origin) = &mut fork.fork {
                    origin.last_message = sent;
                }
            });
        }
        Ok(CommandReply::Created(new.id))
    }

    fn check_fork_name(&self, original: &AgentRecord, fork: &NewAgent) -> Result<()> {
        let (name, parent) = (&fork.name, fork.name.parent());
        let Some(of) = self.table.type_of(original) else {
            self.check_not_type(fork)?;
            return match parent {
                None => Ok(()),
                Some(_) => reject(
                    Reason::Invalid,
                    format!("{name} cannot be the name of this fork; use a name without /"),
                ),
            };
        };
        if parent.is_none_or(|it| it.as_str() != of.name.as_str()) {
            let message = format!(
                "a fork of {} is an agent of the same type, so it cannot be called {name}; name it {}/KEY",
                original.name, of.name
            );
            return reject(Reason::Invalid, message);
        }
        if of.paused || of.deleting {
            let message = format!(
                "agent type {} is paused or being removed, and creates no agents",
                of.name
            );
            return reject(Reason::WrongState, message);
        }
        Ok(())
    }

    /// A point that is no longer kept may have lost its blobs.
    fn check_point(&self, original: &AgentRecord, new: &NewFork) -> Result<()> {
        let (turn, name) = (new.point.turn, &original.name);
        if original.deleting {
            let message = format!("agent {name} is being deleted and cannot be forked");
            return reject(Reason::WrongState, message);
        }
        let last = original.turns.as_ref().map_or(0, |turns| turns.last);
        let oldest = self.table.oldest_fork_point(original.id);
        if oldest.is_none_or(|oldest| !(oldest..=last).contains(&turn)) {
            return Err(self.table.missing_fork_point(original, Some(turn)));
        }
        check_obstacle(original, &new.point, &format!("after turn {turn}"))
    }

    fn check_family(&self, original: &AgentRecord, fork: AgentId) -> Result<()> {
        check_limit(
            self.table.family_forks(original.family()).count(),
            FORKS_MAX,
            "forks of an agent and of its forks",
            "delete some of them",
        )?;
        let holder = self.agent(self.budget_owner(original.id));
        if let Some(problem) = holder.budget_reached() {
            let message = format!(
                "a fork would share the budget of agent {}, but {problem}; raise it first",
                holder.name
            );
            return reject(Reason::WrongState, message);
        }
        // Without the first original, the lowest ID holds the budget.
        if holder.fork.is_some() && fork < holder.id {
            let message = "the leader's clock was set back; repeat the request";
            return Err(Rejection::retryable(Reason::Overloaded, message));
        }
        Ok(())
    }
}

fn program_of(original: &AgentRecord, new: &NewFork) -> Result<PendingUpgrade> {
    let name = &original.name;
    let of_point = original.fork_program(new.point.program);
    match (&new.program, of_point) {
        (Some(_), _) if original.membership.is_some() => reject(
            Reason::Invalid,
            format!(
                "a fork of {name} gets its program from its type; use `prismctl agent deploy` first, and fork without a program"
            ),
        ),
        (Some(given), of_point) => Ok(PendingUpgrade {
            methods: (given.methods.clone()).or_else(|| of_point?.methods),
            ..given.clone()
        }),
        (None, Some(of_point)) => Ok(of_point),
        (None, None) => reject(
            Reason::WrongState,
            format!(
                "agent {name} no longer has the program of turn {}; give the fork a program",
                new.point.turn
            ),
        ),
    }
}
