//! Durable agents. Their state machine, controller, placement and instance manager are production
//! code. The programs, the agent host, the agent service and blob storage are models.

mod activity;
mod forks;
mod host;
mod program;
mod script;
mod tickets;

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_agents::{AgentName, BlobRef, CommandReply, StashRecord};
use prism_types::Rejection;

pub use host::{AgentProcess, AgentTimer};
pub use script::Operation;

use crate::rng::Rng;

/// Situations that must occur, each with the number of runs with agents that is enough for it.
pub const AGENT_COVERAGE: &[(u64, &str)] = &[
    (1, "an agent used a new effect key"),
    (8, "an agent replayed a recorded step"),
    (8, "an agent restored a stash"),
    (8, "an agent was suspended"),
    (12, "an agent cooled"),
    (12, "a command warmed an agent"),
    (100, "a timer warmed an agent"),
    (400, "a leader took over cold agents"),
    (100, "an agent cancelled a receive"),
    (100, "an agent's receive lost a race"),
    (100, "an agent's call was resent"),
    (100, "a fault hit an agent's call"),
    (8, "an agent's journal was unarchived"),
    (8, "an agent's step was retried"),
    (100, "an agent's step started on a ticket"),
    (100, "an agent moved to another node"),
    (100, "an agent was paused"),
    (200, "an agent was forked from an earlier turn"),
    (100, "an agent's lease expired"),
    (100, "an operator gave a parked step its result"),
    (100, "an operator repeated a parked step"),
    (500, "an agent's suspension was refused"),
];

/// An agent's directory: the script positions of the steps that wrote to it, in order.
pub type Directory = Vec<u8>;

/// The agent data of a run that no server or worker owns.
#[derive(Debug, Default)]
pub struct AgentWorld {
    /// Each agent's program. Empty in a run without agents.
    pub scripts: BTreeMap<AgentName, Vec<Operation>>,
    /// Never lost: replication is not simulated.
    blobs: BTreeMap<BlobRef, Vec<u8>>,
    /// The archives whose commit is yet to be proposed.
    uploads: Vec<BlobRef>,
}

impl AgentWorld {
    pub(crate) fn generate(rng: &mut Rng) -> Self {
        let mut scripts = script::generate(rng);
        forks::add_scripts(&mut scripts);
        Self {
            scripts,
            ..Self::default()
        }
    }

    fn save(&mut self, bytes: &[u8]) -> BlobRef {
        let blob = BlobRef::of(bytes);
        self.blobs.insert(blob, bytes.to_vec());
        blob
    }

    pub(crate) fn directory(&self, version: Option<BlobRef>) -> Directory {
        version.map_or_else(Vec::new, |blob| self.blobs[&blob].clone())
    }
}

/// The leader's response to a program's call, with the committed state that a new run needs.
#[derive(Clone, Debug)]
pub struct AgentResponse {
    /// The number of finished steps that the leader expects a replay to request.
    pub replayable: u32,
    pub(crate) reply: Result<CommandReply, Rejection>,
    pub(crate) directory: Option<BlobRef>,
    pub(crate) stash: Option<Arc<StashRecord>>,
}

/// The name under which a diverging program repeats a finished step.
pub(crate) const STRAY_STEP: &str = "stray";
