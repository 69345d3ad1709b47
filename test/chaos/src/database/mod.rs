//! A PostgreSQL service on a managed volume, with its client, faults and checks.

pub(crate) mod client;
mod events;
mod fault;
mod inject;
pub(crate) mod service;

pub use events::{VolumeEvents, VolumeViolation};
pub use fault::{DatabaseFault, FaultEffect, FaultViolation};

/// The service's entrypoint. Its argument is the volume's path, and it records the [`VolumeEvents`].
pub const START_SCRIPT: &str = include_str!("start.sh");
