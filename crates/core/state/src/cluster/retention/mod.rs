//! Retention of finished work: policies, memory accounting and tombstones.

mod footprint;
mod remaining;
mod removed;
mod rule;
mod skipped;

pub(crate) use footprint::Footprints;
pub(crate) use remaining::RemainingJobs;
pub use removed::{RemovedKind, RemovedRecord};
pub use rule::{Limits, Retention, RetentionRecord};
pub use skipped::ExpiryCursor;
pub(crate) use skipped::SkippedJobs;
