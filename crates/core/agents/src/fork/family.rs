//! The lineage of forks. An agent, its forks and their forks are a **family**, which shares a budget.

use std::sync::Arc;

use prism_types::{AgentId, is_default};
use serde::{Deserialize, Serialize};

use crate::{
    AgentName, AgentPhase, AgentRecord, AgentTable, Digest, ForkPoint, Payload, PendingUpgrade,
    Text,
};

/// Where a fork came from. The agents that it names may have been deleted since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForkOrigin {
    /// The original.
    #[serde(rename = "a")]
    pub agent: AgentId,
    /// The original's name.
    #[serde(rename = "n")]
    pub name: AgentName,
    /// The original's last turn that the fork includes.
    #[serde(rename = "t")]
    pub turn: u64,
    /// The first original, which is no fork itself.
    #[serde(rename = "f")]
    pub family: AgentId,
    /// The name of the first original, unless that is the original.
    #[serde(rename = "o", default, skip_serializing_if = "Option::is_none")]
    pub first_name: Option<AgentName>,
    /// The ID of the last message that was committed with the fork, or 0 if there was none.
    #[serde(rename = "m", default, skip_serializing_if = "is_default")]
    pub last_message: u64,
    /// Whether the fork got the original's timers and topics, and gets its type's broadcasts.
    #[serde(rename = "k", default, skip_serializing_if = "is_default")]
    pub keeps_triggers: bool,
}

/// A top-level fork to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewFork {
    /// The ID, if the fork is new.
    pub id: AgentId,
    /// One segment, or `TYPE/KEY` if the original has a type.
    pub name: AgentName,
    /// The digest of the request. Repeating an identical request returns the existing fork.
    pub request: Digest,
    /// The agent to fork.
    pub original: AgentId,
    /// One of the original's kept points.
    pub point: Arc<ForkPoint>,
    /// Replaces the program of the point.
    pub program: Option<PendingUpgrade>,
    /// The first messages. Without any, the fork starts no process.
    pub messages: Vec<ForkMessage>,
    /// See [`ForkOrigin::keeps_triggers`].
    pub keeps_triggers: bool,
}

/// A message that is committed with a new fork.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForkMessage {
    /// The subject.
    pub subject: Option<Text>,
    /// The content.
    pub body: Payload,
}

impl AgentRecord {
    /// The ID of the first original, or the agent's own if it is no fork. Masked values and hash
    /// seeds depend on this ID, so that a fork reads its original's records unchanged.
    pub fn family(&self) -> AgentId {
        self.fork.as_ref().map_or(self.id, |origin| origin.family)
    }

    /// The name of the first original, or the agent's own if it is no fork. A program's key comes from
    /// this name, so that a fork finds the state and files that are named after the key.
    pub fn first_name(&self) -> &AgentName {
        match &self.fork {
            Some(origin) => origin.first_name.as_ref().unwrap_or(&origin.name),
            None => &self.name,
        }
    }

    /// The family, if this is a top-level fork.
    pub(crate) fn joined_family(&self) -> Option<AgentId> {
        let origin = self.fork.as_ref().filter(|_| self.parent.is_none())?;
        Some(origin.family)
    }

    /// Whether this is a fork that waits for its first message, without a step or a process.
    pub fn is_dormant(&self) -> bool {
        self.fork.is_some() && self.fence == 0 && self.phase == AgentPhase::Waiting
    }

    /// Whether this is a fork that has not begun a turn of its own.
    pub(crate) fn is_fork_before_turns(&self) -> bool {
        let last = self.turns.as_ref().map_or(0, |turns| turns.last);
        self.open_turn().is_none() && self.fork.as_ref().is_some_and(|it| it.turn == last)
    }

    /// Whether this is a fork that a program created, and whose state its parent may still adopt.
    pub(crate) fn is_adoptable(&self) -> bool {
        self.fork.is_some() && self.parent.is_some() && !self.is_finished()
    }

    /// Whether a type's schedule for all its agents reaches this one.
    pub(crate) fn gets_broadcasts(&self) -> bool {
        !self.is_ending() && self.fork.as_ref().is_none_or(|it| it.keeps_triggers)
    }
}

impl AgentTable {
    /// The top-level members of a family, oldest first. The first holds the budget.
    pub fn family_members(&self, family: AgentId) -> impl Iterator<Item = AgentId> {
        let first = self.agent(family).filter(|it| it.parent.is_none());
        // The usual caller stops at the original, and then needs no read of the cold index.
        let forks = std::iter::once(family).flat_map(move |family| self.family_forks(family));
        first.map(|it| it.id).into_iter().chain(forks)
    }

    /// The other agent that has the budget and the total usage of a top-level fork's family.
    pub fn budget_holder(&self, agent: &AgentRecord) -> Option<&Arc<AgentRecord>> {
        let holder = self.family_members(agent.joined_family()?).next();
        self.indexed(holder.filter(|id| *id != agent.id)?)
    }
}
