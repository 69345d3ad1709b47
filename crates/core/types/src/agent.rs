//! The types and limits that agent specs share with the agents' state machine.

mod budget;
mod name;

pub use budget::{Budget, Usage};
pub use name::AgentName;

/// Segments in an agent's name.
pub const DEPTH_MAX: usize = 8;
/// Bytes in the name of a step, fiber, key, topic, subject or timer.
pub const NAME_BYTES_MAX: usize = 256;
/// Bytes of JSON in one value.
pub const PAYLOAD_MAX: u64 = 16 << 20;
