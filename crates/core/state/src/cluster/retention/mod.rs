//! Retention of finished work: policies, memory accounting and tombstones.

mod footprint;
mod removed;
mod rule;

pub(crate) use footprint::{Footprint, Footprints};
pub use removed::{RemovedKind, RemovedRecord};
pub use rule::{Limits, Retention, RetentionRecord};
