//! Instances: sandboxes, replicas and the runs of agents.

pub(crate) mod codec;
pub(crate) mod decide;
pub(crate) mod index;
mod legacy_sandbox;
pub(crate) mod record;
mod sandbox_lifetime;
mod view;
