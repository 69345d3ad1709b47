//! The types and limits that agent specs share with the agents' state machine.

mod budget;
mod changes;
mod label;
mod listing;
mod name;
mod policy;
mod spans;

pub use budget::{Budget, Usage};
pub use changes::{LayerEntry, LayerListing};
pub use label::{StepLabel, StepRole};
pub use listing::{A2aSettings, TypeListing};
pub use name::AgentName;
pub use policy::UpgradePolicy;
pub use spans::{StepAttempt, root_span};

/// Segments in an agent's name.
pub const DEPTH_MAX: usize = 8;
/// Bytes in the name of a step, fiber, key, topic, subject or timer.
pub const NAME_BYTES_MAX: usize = 256;
/// Bytes of JSON in one value.
pub const PAYLOAD_MAX: u64 = 16 << 20;

/// The directory of the socket in an agent's sandbox.
pub const SOCKET_DIR: &str = "/run/prism-agent";
/// Where an agent's program sees its directory.
pub const DIRECTORY: &str = "/agent";
/// The socket's name in its directory.
pub const SOCKET_NAME: &str = "agent.sock";
/// As a command's first argument, makes the supervisor run the rest without the socket. An older
/// supervisor would ignore a new field, but fails to execute this path.
pub const WITHOUT_SOCKET: &str = "/proc/hiding-the-socket-needs-a-newer-supervisor";
