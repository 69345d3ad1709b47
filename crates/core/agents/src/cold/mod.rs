//! Cold agents: idle agents whose records have left memory.
//!
//! One stored value holds all records of such an agent. Index keys and totals beside it answer the
//! queries that span agents, so that none of them has to read every agent. The table's accessors
//! read through to these keys, and its maps hold resident agents only.

mod agent;
mod blobs;
mod check;
mod classes;
mod idle;
mod indexes;
pub(crate) mod key;
mod lookup;
mod totals;

pub use agent::ColdAgent;
pub use blobs::ColdBlobs;
pub use classes::{AgentClass, AgentSource, NamedAgent, merge_agents};
pub(crate) use idle::IdleIndex;
pub use key::{COLD_AGENT_KEYS_PREFIX, COLD_RECORD_PREFIX};
pub(crate) use lookup::ColdPart;
