//! Instances: sandboxes, replicas and the runs of agents.

pub(crate) mod area;
pub(crate) mod change;
pub(crate) mod codec;
pub(crate) mod command;
pub(crate) mod decide;
pub(crate) mod index;
mod key;
mod legacy_sandbox;
pub(crate) mod record;
mod sandbox_lifetime;
mod view;
