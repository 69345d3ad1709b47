//! Tickets, which let a step that may be retried start before its begin is committed.
//!
//! A ticket is the committed begin of a step that has no name yet. The commit that finishes one
//! step grants it, and the host spends it on the next step or returns it.

use std::collections::BTreeSet;

use prism_types::{AgentId, Id, Millis};
use serde::{Deserialize, Serialize};

use crate::decide::effect_key;
use crate::name::check_name;
use crate::{AgentTable, BeginStep, Digest, FinishStep, OnCrash, StepAction, Text};

/// The permission to start one new step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepTicket {
    /// The sequence number of the step whose commit granted the ticket.
    pub number: u64,
    /// False in the reply to a resend. The agent may have been paused since the grant, so the host
    /// must return the ticket.
    pub is_usable: bool,
    /// The number of each fiber's latest stash, from which effect keys derive.
    pub stashes: Vec<(Text, u64)>,
}

/// Spends a ticket and finishes a step in one commit. Either part may be absent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TicketCall {
    /// Ignored unless the run still holds this ticket.
    pub spent: Option<SpentTicket>,
    /// The outcome of any local step.
    pub finish: Option<FinishStep>,
    /// Whether to grant a ticket with that outcome.
    pub renews: bool,
}

/// A ticket that the host has used or returns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpentTicket {
    /// See [`StepTicket::number`].
    pub number: u64,
    /// The step that started on the ticket, and how long ago.
    pub step: Option<(BeginStep, Millis)>,
}

/// A superset of the step names in a journal, as short digests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalNames(BTreeSet<u64>);

impl JournalNames {
    /// Adds a name.
    pub fn insert(&mut self, name: &str) {
        self.0.insert(Digest::of(name.as_bytes()).short());
    }

    /// Adds all names of `other`.
    pub fn merge(&mut self, mut other: Self) {
        self.0.append(&mut other.0);
    }

    /// The number of names.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Whether the journal may have the step, or a record that cancels it: that of an enclosing
    /// step or fiber.
    pub fn may_cover(&self, name: &str) -> bool {
        let outer = name
            .match_indices('/')
            .flat_map(|(at, _)| [&name[..at], &name[..=at]]);
        outer
            .chain([name])
            .any(|name| self.0.contains(&Digest::of(name.as_bytes()).short()))
    }
}

impl AgentTable {
    /// The names of an agent's steps. Only the journal of a running agent is sure to be in memory.
    pub fn journal_names(&self, agent: AgentId) -> JournalNames {
        let mut names = JournalNames::default();
        self.steps(agent).for_each(|step| names.insert(&step.name));
        names
    }
}

impl StepTicket {
    /// Whether a local step with these options may start on a ticket. A lost ticket uses up an
    /// attempt, so the step needs a second one. A step that declares writes waits for other writers.
    pub fn suits(on_crash: OnCrash, max_attempts: u32, writes: Option<bool>) -> bool {
        on_crash == OnCrash::Retry && max_attempts > 1 && writes != Some(true)
    }

    /// The effect key of a new step, or `None` if the leader would refuse its name or `stash`.
    pub fn effect_key(&self, agent: AgentId, name: &str, stash: Option<u64>) -> Option<Id> {
        let number = |fiber: &str| {
            let found = self.stashes.iter().find(|(it, _)| **it == *fiber);
            found.map_or(0, |(_, number)| *number)
        };
        let fiber = name.rsplit_once('/').map_or("", |(fiber, _)| fiber);
        let is_valid = self.is_usable
            && check_name("step name", name).is_ok()
            && stash.is_none_or(|given| given == number(fiber));
        is_valid.then(|| effect_key(agent, name, number))
    }
}

impl BeginStep {
    /// See [`StepTicket::suits`].
    pub fn suits_ticket(&self) -> bool {
        self.action == StepAction::Local
            && StepTicket::suits(self.on_crash, self.max_attempts, self.writes)
    }
}
