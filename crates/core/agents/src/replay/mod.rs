//! Detects a run that leaves the path recorded in its journal, before the run has any effect.
//!
//! The leader keeps a [`ReplayTracker`] for each run in memory, so a replayed step needs no commit.
//! It shows each call to the tracker before it proposes the call.

mod history;
mod polls;
mod prefetch;
mod records;
mod tracker;
mod unvisited;

pub(crate) use history::enclosing_steps;
pub use records::{
    Divergence, ProgramEpochs, ReplayMark, ReplayOptions, ReplayRule, ReplayStage, ReplayUpdate,
    SkippedStep, StepSummary,
};
pub use tracker::{ReplayTracker, ReplayVerdict};
pub(crate) use unvisited::{label, labels};
