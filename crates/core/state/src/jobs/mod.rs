//! Jobs and sweeps, with their tasks, results and files.

pub(crate) mod arguments;
pub(crate) mod attempts;
pub(crate) mod backoff;
pub(crate) mod block;
pub(crate) mod cell;
pub(crate) mod decide;
pub(crate) mod dependencies;
pub(crate) mod failed_attempt;
pub(crate) mod job;
mod message;
pub(crate) mod notes;
pub(crate) mod plan;
pub(crate) mod ranges;
pub(crate) mod stats;
pub(crate) mod sweep;
pub(crate) mod verification;
