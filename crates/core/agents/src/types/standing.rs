//! The facts about an agent on which its move to another version depends.

use prism_types::AgentId;
use serde::{Deserialize, Serialize};

use crate::{AgentPhase, AgentReason, AgentRecord, Trial};

/// Agents of one type with equal standings move alike, so a rollout is planned from their counts.
/// The default sorts first. The JSON is part of the keys of cold agents' totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct MemberStanding {
    #[serde(rename = "v")]
    pub version: u32,
    #[serde(rename = "t")]
    pub trial: Trial,
    /// See [`crate::TypeMembership::previous`].
    #[serde(rename = "p")]
    pub previous: Option<u32>,
    /// See [`AgentRecord::program_fault`].
    #[serde(rename = "f")]
    pub fault: Option<AgentReason>,
    /// Whether the agent can continue and is not being deleted.
    #[serde(rename = "l")]
    pub is_live: bool,
    #[serde(rename = "b")]
    pub is_between_turns: bool,
    #[serde(rename = "o")]
    pub is_orphaned: bool,
    /// Whether a move interrupts no work.
    #[serde(rename = "r")]
    pub is_at_rest: bool,
    /// Whether the agent is active, and no open turn defers an upgrade.
    #[serde(rename = "i")]
    pub is_interruptible: bool,
    /// Whether a new program would replay the journal.
    #[serde(rename = "j")]
    pub replays: bool,
}

impl AgentRecord {
    /// The ID of the agent's type, and the agent's standing in it.
    pub(crate) fn standing(&self) -> Option<(AgentId, MemberStanding)> {
        let member = self.membership.as_deref()?;
        let (is_active, defers) = (self.phase == AgentPhase::Active, self.defers_upgrade());
        // A run that has not started is replaced. If it starts meanwhile, its calls are held until it stops.
        let is_idle = self.run.is_none()
            || self.is_between_turns()
            || self.phase == AgentPhase::Waiting
            || (is_active && self.is_starting());
        let standing = MemberStanding {
            version: member.version,
            trial: member.trial,
            previous: member.previous,
            fault: self.program_fault(),
            is_live: !self.deleting && self.can_continue(),
            is_between_turns: self.is_between_turns(),
            is_orphaned: self.is_orphaned(),
            is_at_rest: is_idle && !defers,
            is_interruptible: is_active && !defers,
            replays: !self.uses_turns() && self.journal_steps() > 1,
        };
        Some((member.of, standing))
    }
}
