//! Stacks: groups of workloads that are applied and removed together.

pub(crate) mod area;
pub(crate) mod change;
pub(crate) mod command;
pub(crate) mod decide;
mod key;
pub(crate) mod record;
pub(crate) mod volumes;
