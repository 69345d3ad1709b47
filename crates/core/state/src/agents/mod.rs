//! Links the agent table to programs, instances and jobs.

pub(crate) mod area;
pub(crate) mod change;
pub(crate) mod command;
pub(crate) mod decide;
mod frozen;
pub(crate) mod index;
mod invariant;
mod key;
mod restore;
pub(crate) mod rights;
pub(crate) mod spec;
pub(crate) mod types;
mod view;
