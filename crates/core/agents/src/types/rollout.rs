//! Decides which version each agent of a type should have.

use prism_types::agent::UpgradePolicy;
use prism_types::{AgentId, Millis, TimeMs, is_default};
use serde::{Deserialize, Serialize};

use super::MemberStanding;
use crate::{AgentPhase, AgentReason, AgentRecord, AgentType, Text};

/// After this long, a version that has worked is not blamed for an outage of something else.
const SETTLED_AFTER: Millis = Millis::DAY;

/// Links a top-level agent to its type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeMembership {
    /// The type's ID.
    #[serde(rename = "t")]
    pub of: AgentId,
    /// The version whose program the agent has.
    #[serde(rename = "v")]
    pub version: u32,
    /// How the agent has fared on that version.
    #[serde(rename = "s", default, skip_serializing_if = "is_default")]
    pub trial: Trial,
    /// Whether the agent had run before it got that version.
    #[serde(rename = "m", default, skip_serializing_if = "is_default")]
    pub moved: bool,
    /// The last other version on which the agent passed.
    #[serde(rename = "p", default, skip_serializing_if = "is_default")]
    pub previous: Option<u32>,
}

/// How one agent has fared on its version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Trial {
    /// It has had no process.
    #[default]
    Untried,
    /// It has had a process, but no outcome.
    Started,
    /// It has waited, completed or finished a turn without an error.
    Passed,
    /// It has failed, parked or crashed repeatedly.
    Failed,
}

/// The outcomes of trials.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrialTally {
    /// Agents that passed.
    pub passed: u64,
    /// Agents that failed.
    pub failed: u64,
}

/// The progress of a type's current version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeRollout {
    /// The time of the deploy or rollback.
    pub started: TimeMs,
    /// A rollback never halts, because that would leave agents on the version that it rejects.
    pub is_rollback: bool,
    /// Agents that started on this version.
    pub fresh: TrialTally,
    /// Agents with a journal from another version. New agents that pass must not hide their failures.
    pub moved: TrialTally,
    /// Turns that failed before any agent had worked on this version.
    #[serde(default, skip_serializing_if = "is_default")]
    pub failed_turns: u64,
    /// The agent of those turns, while it is only one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sole_failure: Option<prism_types::AgentId>,
    /// Set once too many have failed.
    pub halt: Option<RolloutHalt>,
}

/// Why a rollout stopped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutHalt {
    /// The explanation.
    pub message: Text,
    /// The version that new agents get instead.
    pub fallback: Option<u32>,
}

impl TypeRollout {
    /// Whether the version has been in use for long enough to count as good for new agents.
    pub fn is_settled(&self, now: TimeMs) -> bool {
        self.fresh.passed + self.moved.passed > 0 && now.since(self.started) > SETTLED_AFTER
    }
}

impl AgentRecord {
    /// The reason for which the agent is parked or has failed, if its program may be at fault.
    pub fn program_fault(&self) -> Option<AgentReason> {
        use AgentReason as R;
        let reason = self.phase_cause.as_ref()?.reason;
        let is_fault = matches!(
            reason,
            R::ProgramFailed
                | R::CrashLoop
                | R::StartFailed
                | R::Diverged
                | R::InputChanged
                | R::AttemptsExhausted
                | R::UnknownOutcome
        );
        let is_stopped = matches!(self.phase, AgentPhase::Parked | AgentPhase::Failed);
        (is_fault && is_stopped).then_some(reason)
    }

    /// Whether the agent has a run whose process has not started, for example for lack of capacity.
    pub(crate) fn is_starting(&self) -> bool {
        let run = self.run.as_ref();
        run.is_some_and(|run| run.metered.is_none() && run.frozen.is_none())
    }

    pub(crate) fn is_orphaned(&self) -> bool {
        let cause = self.phase_cause.as_ref();
        cause.is_some_and(|cause| cause.reason == AgentReason::Orphaned)
    }
}

impl AgentType {
    pub(crate) fn can_halt(&self) -> bool {
        self.versions.len() > 1
            && self.max_failure_percent < 100
            && !self.rollout.is_rollback
            && self.rollout.halt.is_none()
    }

    fn is_rejected(&self, number: u32) -> bool {
        self.version(number).is_some_and(|it| it.rejected)
    }

    /// The version to which one of this type's agents should move, if any.
    pub(crate) fn target_for(&self, member: MemberStanding) -> Option<u32> {
        if self.deleting || !member.is_live {
            return None;
        }
        // Any other agent may have recorded steps that the older program does not know.
        let can_return = member.trial == Trial::Untried
            || (member.trial == Trial::Started && member.is_between_turns);
        let target = match &self.rollout.halt {
            Some(halt) if member.version == self.current && can_return => member
                .previous
                .filter(|number| self.version(*number).is_some())
                .or(halt.fallback),
            Some(_) => None,
            None => {
                let is_working =
                    member.trial == Trial::Passed && member.fault.is_none() && !member.is_orphaned;
                // An orphan cannot keep its version, because only a version brings a new owner.
                let follows = self.upgrade == UpgradePolicy::Waiting
                    || (member.is_orphaned && member.version < self.owned_since)
                    || (self.is_rejected(member.version) && !is_working);
                follows.then_some(self.current)
            }
        };
        target.filter(|number| *number != member.version)
    }

    /// Whether the agent can move now. A rejected version may never wait, so its process is replaced.
    pub(crate) fn can_move(&self, member: MemberStanding) -> bool {
        member.is_at_rest || (member.is_interruptible && self.is_rejected(member.version))
    }

    /// Whether a move resumes the agent. A failure that the program itself reported stands, unless
    /// its version was rejected.
    pub(crate) fn resumes(&self, member: MemberStanding) -> bool {
        match member.fault {
            None | Some(AgentReason::UnknownOutcome) => false,
            Some(AgentReason::ProgramFailed | AgentReason::AttemptsExhausted) => {
                self.is_rejected(member.version)
            }
            Some(_) => true,
        }
    }
}
