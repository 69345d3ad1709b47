//! Links the agent table to programs, instances and jobs.

pub(crate) mod decide;
pub(crate) mod index;
mod invariant;
pub(crate) mod spec;
mod view;
