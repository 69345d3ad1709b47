//! Turns. A message starts one, and a stash ends it, so a finished turn is never replayed.

use std::sync::Arc;

use prism_types::{AgentId, Millis, TimeMs, is_default};
use serde::{Deserialize, Serialize};

use crate::limits::{ARCHIVE_AFTER, TURN_RETENTION, TURNS_IN_MEMORY, UNMEASURED_BYTES_MAX};
use crate::query::of_agent;
use crate::{
    AgentReason, AgentRecord, AgentTable, BlobRef, Digest, MessageRecord, Payload, StepError,
    StepRecord, Text, Usage,
};

/// The progress of an agent whose program uses turns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentTurns {
    /// The `receive` step whose message starts the current or next turn.
    #[serde(rename = "r", default, skip_serializing_if = "is_default")]
    pub receive: Option<Text>,
    /// Set once the program has read that message.
    #[serde(rename = "o", default, skip_serializing_if = "is_default")]
    pub open: Option<OpenTurn>,
    /// Whether the program has requested a message outside a turn since it last requested a turn.
    #[serde(rename = "x", default, skip_serializing_if = "is_default")]
    pub reads_outside: bool,
    /// The number of the last finished turn.
    #[serde(rename = "n", default, skip_serializing_if = "is_default")]
    pub last: u64,
    /// When that turn finished.
    #[serde(rename = "t", default, skip_serializing_if = "is_default")]
    pub last_finished: TimeMs,
    /// The most bytes that the state of that turn can have.
    #[serde(rename = "b", default, skip_serializing_if = "is_default")]
    pub state_bytes: u64,
    /// The upgrade that waits for the end of the open turn.
    #[serde(rename = "u", default, skip_serializing_if = "is_default")]
    pub upgrade: Option<Box<PendingUpgrade>>,
    /// The bookkeeping for forks.
    #[serde(rename = "f", default, skip_serializing_if = "is_default")]
    pub forks: Option<Box<crate::ForkLedger>>,
}

/// A turn in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenTurn {
    /// When the program read the message.
    #[serde(rename = "t")]
    pub started: TimeMs,
    /// The agent's usage at that time.
    #[serde(rename = "u", default, skip_serializing_if = "is_default")]
    pub usage: Usage,
    /// Whether an operator has skipped the turn. It fails before the next run starts.
    #[serde(rename = "s", default, skip_serializing_if = "is_default")]
    pub skipped: bool,
    /// Whether an earlier program began the turn, and could not finish it.
    #[serde(rename = "i", default, skip_serializing_if = "is_default")]
    pub inherited: bool,
    /// When the turn was cancelled, which also skips it.
    #[serde(rename = "c", default, skip_serializing_if = "is_default")]
    pub cancelled: Option<TimeMs>,
    /// Set while a cancelled turn must stay open, so that the program can stop its outside work.
    #[serde(rename = "l", default, skip_serializing_if = "is_default")]
    pub cleanup: Option<TurnCleanup>,
}

/// The progress of a cancelled turn's cleanup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TurnCleanup {
    /// The next run will replay the turn.
    #[serde(rename = "p")]
    Pending,
    /// The cleanup has begun, and its grace period ends at this time.
    #[serde(rename = "u")]
    Until(TimeMs),
}

/// The parts of an [`crate::Upgrade`] that affect the program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingUpgrade {
    /// The pinned program.
    pub program: Digest,
    /// The new grace period.
    pub grace: Millis,
    /// Replaces the method schemas, if given.
    pub methods: Option<Payload>,
}

/// A finished turn, until a [`TurnArchive`] takes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TurnRecord {
    /// The message that started it, which also names the agent.
    pub message: Arc<MessageRecord>,
    /// The number of the stash that ended it, unless an earlier turn has that number.
    pub number: u64,
    /// Its place among the outcomes of the agent's steps.
    pub sequence: u64,
    /// The result or error.
    pub outcome: Result<Payload, StepError>,
    /// When the program read the message.
    pub started: TimeMs,
    /// When the turn ended.
    pub finished: TimeMs,
    /// The version of the agent's type.
    pub version: Option<u32>,
    /// The usage of the agent and its descendants during the turn.
    pub usage: Usage,
    /// The number of its finished steps.
    pub step_count: u32,
    /// The last of them, in the order in which they finished.
    pub steps: Vec<Arc<StepRecord>>,
    /// The agent after this turn. A sub-agent has none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub point: Option<Arc<crate::ForkPoint>>,
}

/// Consecutive turns in a blob, which references no other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TurnArchive {
    /// The agent.
    pub agent: AgentId,
    /// The number of the first turn.
    pub first: u64,
    /// The number of the last turn.
    pub last: u64,
    /// The highest ID of a turn's message.
    pub last_message: u64,
    /// The [`TurnRecord::sequence`] of the last turn.
    pub last_sequence: u64,
    /// When the first turn finished.
    pub since: TimeMs,
    /// When the last turn finished.
    pub until: TimeMs,
    /// The tasks among the turns. The command that stores the archive derives them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tasks: Box<[crate::ArchivedTask]>,
    /// The fork points of these and earlier turns.
    #[serde(default, skip_serializing_if = "is_default")]
    pub points: Option<crate::ArchivedPoints>,
    /// The content.
    pub blob: BlobRef,
}

impl TurnRecord {
    /// A turn that cools with its agent may never reach an archive, which would expire it.
    pub(crate) fn expires(&self) -> TimeMs {
        self.finished.after(TURN_RETENTION)
    }

    pub(crate) fn payloads(&self) -> impl Iterator<Item = &Payload> {
        let results = self
            .steps
            .iter()
            .filter_map(|step| step.result.as_ref()?.payload());
        let of_point = self.point.iter().flat_map(|point| point.payloads());
        (results.chain(&self.outcome).chain([&self.message.body])).chain(of_point)
    }
}

impl TurnArchive {
    pub(crate) fn expires(&self) -> TimeMs {
        self.until.after(TURN_RETENTION)
    }
}

impl AgentRecord {
    /// The turn in progress.
    pub fn open_turn(&self) -> Option<OpenTurn> {
        self.turns.as_ref()?.open
    }

    pub(crate) fn turn_cleanup(&self) -> Option<TurnCleanup> {
        self.open_turn()?.cleanup
    }

    pub(crate) fn turn_cleanup_deadline(&self) -> Option<TimeMs> {
        match self.turn_cleanup()? {
            TurnCleanup::Pending => None,
            TurnCleanup::Until(deadline) => Some(deadline),
        }
    }

    /// Whether the program reads its messages as turns.
    pub(crate) fn uses_turns(&self) -> bool {
        self.turns.as_ref().is_some_and(|it| !it.reads_outside)
    }

    /// Whether the program uses turns, and has none in progress.
    pub(crate) fn is_between_turns(&self) -> bool {
        self.uses_turns() && self.open_turn().is_none()
    }

    /// The upgrade that waits for the end of the open turn.
    pub fn pending_upgrade(&self) -> Option<&PendingUpgrade> {
        self.turns.as_ref()?.upgrade.as_deref()
    }

    /// The agent's program, and the one that it gets after the open turn.
    pub fn programs(&self) -> impl Iterator<Item = Digest> + use<> {
        let pending = self.pending_upgrade().map(|upgrade| upgrade.program);
        pending.into_iter().chain([self.program])
    }

    /// Whether an upgrade must wait, because the present program can finish the open turn.
    pub fn defers_upgrade(&self) -> bool {
        let is_broken = self
            .program_fault()
            .is_some_and(|reason| reason != AgentReason::UnknownOutcome);
        self.open_turn()
            .is_some_and(|turn| !turn.skipped || turn.cleanup.is_some())
            && self.can_continue()
            && !(is_broken || self.is_orphaned() || self.external)
    }

    /// When the finished turns in memory should be archived.
    pub(crate) fn archive_turns_at(&self) -> Option<TimeMs> {
        let turns = self.turns.as_ref().filter(|_| !self.deleting)?;
        match self.counts.turns {
            0 => None,
            1..TURNS_IN_MEMORY if self.unmeasured_point_bytes() < UNMEASURED_BYTES_MAX => {
                Some(turns.last_finished.after(ARCHIVE_AFTER))
            }
            _ => Some(TimeMs(0)),
        }
    }
}

impl AgentTable {
    /// Whether a message is unread, or its turn is in progress.
    pub fn awaits_turn(&self, agent: AgentId, message: u64) -> bool {
        // The `receive` that holds the message may be archived.
        let may_be_archived = self.agent(agent).is_some_and(|it| {
            let receive = it.turns.as_ref().and_then(|turns| turns.receive.as_ref());
            receive.is_some_and(|name| self.step(agent, name).is_none())
                && self.turns(agent).all(|turn| turn.message.id < message)
                && self
                    .turn_archives(agent)
                    .all(|archive| archive.last_message < message)
        });
        let is_unread = |step: &Arc<StepRecord>| {
            step.undelivered && step.message().is_some_and(|it| it.id == message)
        };
        may_be_archived
            || self.home(agent).messages.contains_key(&(agent, message))
            || self.turn_message(agent).is_some_and(|it| it.id == message)
            || self.steps(agent).any(is_unread)
    }

    /// The number of an agent's open turn, unless its journal is archived.
    pub fn open_turn_number(&self, agent: &AgentRecord) -> Option<u64> {
        let turns = agent.turns.as_ref().filter(|it| it.open.is_some())?;
        let receive = self.step(agent.id, turns.receive.as_ref()?)?;
        receive.latest_attempt().turn
    }

    /// The message of an agent's open turn.
    pub fn turn_message(&self, agent: AgentId) -> Option<&Arc<MessageRecord>> {
        let receive = self.agent(agent)?.turns.as_ref()?.receive.as_ref()?;
        self.step(agent, receive)?.message()
    }

    /// An agent's finished turns that are not archived, oldest first.
    pub fn turns(&self, agent: AgentId) -> impl Iterator<Item = &Arc<TurnRecord>> {
        of_agent(&self.home(agent).turns, agent)
    }

    /// An agent's archived turns, oldest first.
    pub fn turn_archives(&self, agent: AgentId) -> impl Iterator<Item = &Arc<TurnArchive>> {
        of_agent(&self.home(agent).turn_archives, agent)
    }

    /// Resident agents with turns to archive, and from when, earliest first.
    pub fn turn_archive_candidates(&self) -> impl Iterator<Item = (TimeMs, AgentId)> {
        self.turns_archivable.iter().copied()
    }
}
