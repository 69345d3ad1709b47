//! Stacks: groups of workloads that are applied and removed together.

pub(crate) mod decide;
pub(crate) mod record;
pub(crate) mod volumes;
