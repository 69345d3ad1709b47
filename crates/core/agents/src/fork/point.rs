//! Fork points. Each is part of its turn's record, and moves into a blob when the turn is archived.

use std::fmt;
use std::sync::Arc;

use prism_types::{AgentId, Millis, Name, Reason, Rejection, TimeMs, is_default};
use serde::{Deserialize, Serialize};

use crate::limits::FORK_JOURNAL_BYTES_MAX;
use crate::{
    AgentName, AgentRecord, AgentTable, BlobKind, BlobRef, Digest, Payload, StashRecord,
    StepRecord, Text,
};

/// An agent as it was at the end of a turn. Large values and files are references to shared blobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForkPoint {
    /// The number of the turn.
    #[serde(rename = "n")]
    pub turn: u64,
    /// When the turn ended.
    #[serde(rename = "t")]
    pub finished: TimeMs,
    /// The program that ended the turn.
    #[serde(rename = "p")]
    pub program: Digest,
    /// Whether the turn had steps that its record neither shows nor counts.
    #[serde(rename = "h", default, skip_serializing_if = "is_default")]
    pub hides_steps: bool,
    /// Why no fork can start here. The remaining fields are then empty.
    #[serde(rename = "o", default, skip_serializing_if = "is_default")]
    pub obstacle: Option<ForkObstacle>,
    /// The stashes of all fibers. That of the turns' fiber is the last.
    #[serde(rename = "f", default, skip_serializing_if = "is_default")]
    pub stashes: Vec<Arc<StashRecord>>,
    /// The steps that every start replays, such as those of a constructor.
    #[serde(rename = "s", default, skip_serializing_if = "is_default")]
    pub steps: Vec<Arc<StepRecord>>,
    /// The name and interval of each repeating timer.
    #[serde(rename = "ti", default, skip_serializing_if = "is_default")]
    pub timers: Vec<(Text, Millis)>,
    /// The subscribed topics.
    #[serde(rename = "to", default, skip_serializing_if = "is_default")]
    pub topics: Vec<Text>,
    /// The manifest of the directory.
    #[serde(rename = "d", default, skip_serializing_if = "is_default")]
    pub directory: Option<BlobRef>,
    /// The size of the directory.
    #[serde(rename = "db", default, skip_serializing_if = "is_default")]
    pub directory_bytes: u64,
    /// The size of the files and values that the next point lacks. Zero until the point is archived.
    #[serde(rename = "ob", default, skip_serializing_if = "is_default")]
    pub own_bytes: u64,
}

/// The reason why an agent cannot be forked at some moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ForkObstacle {
    /// This step is unfinished, or holds a message that the program has not read.
    OpenStep(Text),
    /// This sub-agent has not finished.
    ActiveChild(AgentName),
    /// The journal exceeds [`FORK_JOURNAL_BYTES_MAX`].
    LargeJournal,
}

/// The blob that holds the points of an agent's archived turns. Only the newest archive has one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchivedPoints {
    /// The turn of the oldest point. The newest is the archive's last turn.
    pub first: u64,
    /// The sum of [`ForkPoint::own_bytes`].
    pub bytes: u64,
    /// The content, which names further blobs.
    pub blob: BlobRef,
}

impl fmt::Display for ForkObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OpenStep(name) => write!(f, "step {name:?} was unfinished"),
            Self::ActiveChild(name) => write!(f, "sub-agent {name} was active"),
            Self::LargeJournal => write!(
                f,
                "the steps and stashes outside turns exceeded {} KiB",
                FORK_JOURNAL_BYTES_MAX >> 10
            ),
        }
    }
}

impl ForkPoint {
    /// The JSON values in the point.
    pub fn payloads(&self) -> impl Iterator<Item = &Payload> {
        let results = (self.steps.iter()).filter_map(|step| step.result.as_ref()?.payload());
        results.chain(self.stashes.iter().flat_map(|stash| stash.payloads()))
    }
}

impl AgentTable {
    /// The points of an agent's turns that are not archived, oldest first.
    pub fn recent_fork_points(&self, agent: AgentId) -> impl Iterator<Item = &Arc<ForkPoint>> {
        self.turns(agent).filter_map(|turn| turn.point.as_ref())
    }

    /// The older points of an agent.
    pub fn archived_fork_points(&self, agent: AgentId) -> Option<ArchivedPoints> {
        self.turn_archives(agent).last()?.points
    }

    /// The oldest turn whose point is kept. Every later turn has one too.
    pub fn oldest_fork_point(&self, agent: AgentId) -> Option<u64> {
        let archived = self.archived_fork_points(agent).map(|it| it.first);
        archived.or_else(|| Some(self.recent_fork_points(agent).next()?.turn))
    }

    /// The error for a turn without a kept point, or for an agent without any.
    pub fn missing_fork_point(&self, agent: &AgentRecord, turn: Option<u64>) -> Rejection {
        let name = &agent.name;
        if agent.parent.is_some() {
            let message = format!("{name} is a sub-agent, and only top-level agents can be forked");
            return Rejection::new(Reason::WrongState, message);
        }
        let last = agent.turns.as_ref().map_or(0, |turns| turns.last);
        let wanted = turn.unwrap_or(last);
        if let Some(origin) = agent.fork.as_ref().filter(|it| wanted <= it.turn) {
            let message = format!(
                "fork {name} has no fork point at turn {wanted}, because it starts after turn {} of {1}; fork {1} instead",
                origin.turn, origin.name
            );
            return Rejection::new(Reason::NotFound, message);
        }
        let message = match self.oldest_fork_point(agent.id).zip(turn) {
            Some((oldest, turn)) => format!(
                "agent {name} has no fork point at turn {turn}; choose a turn from {oldest} to {last}"
            ),
            None => format!("agent {name} has no fork point; it gets one when it finishes a turn"),
        };
        Rejection::new(Reason::NotFound, message)
    }

    /// The blobs of an agent's points, apart from their payloads and the current directory.
    pub(crate) fn fork_point_blobs(&self, agent: &AgentRecord) -> Vec<(BlobKind, BlobRef)> {
        let directories = (self.recent_fork_points(agent.id))
            .filter_map(|it| it.directory.filter(|it| Some(*it) != agent.directory));
        let mut blobs = Vec::from_iter(directories.map(|it| (BlobKind::Directory, it)));
        blobs.dedup();
        let archived = self.archived_fork_points(agent.id);
        blobs.extend(archived.map(|it| (BlobKind::Archive, it.blob)));
        blobs
    }

    /// The size of the data that only an agent's archived points keep.
    pub fn fork_point_bytes(&self, agent: AgentId) -> u64 {
        self.archived_fork_points(agent).map_or(0, |it| it.bytes)
    }

    /// Like [`Self::fork_point_bytes`], for all agents of a namespace.
    pub fn fork_point_bytes_in(&self, namespace: &Name) -> u64 {
        let resident = self.namespaces.get(namespace);
        resident.map_or(0, |entry| entry.point_bytes) + self.cold.point_bytes(namespace)
    }
}
