//! Jobs and sweeps, with their tasks, results and files.

pub(crate) mod area;
pub(crate) mod arguments;
pub(crate) mod attempts;
pub(crate) mod backoff;
pub(crate) mod block;
pub(crate) mod cell;
pub(crate) mod change;
pub(crate) mod codec;
pub(crate) mod command;
pub(crate) mod decide;
pub(crate) mod dependencies;
pub(crate) mod failed_attempt;
pub(crate) mod index;
pub(crate) mod job;
pub(crate) mod key;
mod load;
mod message;
pub(crate) mod notes;
pub(crate) mod plan;
pub(crate) mod queue;
pub(crate) mod ranges;
pub(crate) mod record;
pub(crate) mod stats;
pub(crate) mod sweep;
pub(crate) mod verification;
pub(crate) mod view;
