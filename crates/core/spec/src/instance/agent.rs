//! The identity of one run of an agent.

use prism_types::agent::AgentName;
use prism_types::{AgentId, Millis, is_default};
use serde::{Deserialize, Serialize};

/// Marks an instance as the process of an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AgentIdentity {
    /// The agent.
    pub id: AgentId,
    /// The agent's full name.
    pub name: AgentName,
    /// The fencing token, which rises with each run.
    pub fence: u64,
    /// The entry point of a sub-agent.
    #[serde(default, skip_serializing_if = "is_default")]
    pub entry: Option<String>,
    /// Idle time after which the process is suspended. `None` keeps it running.
    #[serde(default, skip_serializing_if = "is_default")]
    pub idle_after: Option<Millis>,
}

impl AgentIdentity {
    /// The variable that passes a fork's seed to its node. The node applies it as a default, because
    /// an image's `PYTHONHASHSEED` must win as it does for the original.
    pub const HASH_SEED_VARIABLE: &str = "PRISM_HASH_SEED";

    /// Gives Python's sets the same order in each run. Replays depend on it, so it must not change.
    pub fn hash_seed(agent: AgentId) -> u32 {
        agent.to_string().bytes().fold(0, |seed: u32, byte| {
            seed.wrapping_mul(33).wrapping_add(u32::from(byte))
        })
    }
}
