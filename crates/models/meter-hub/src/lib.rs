//! Connects the meters of a node to the leader, and keeps their records.
//!
//! Each run's network relay has a meter, which outlives the daemon. The hub decides about the
//! meters' calls, reports their totals, and reads the journals that they write. Its rules are in a
//! state machine that does no I/O and takes the time as an argument.

#![forbid(unsafe_code)]

mod hub;
mod meter_state;
mod paths;
mod records;
mod socket;
mod steps;
mod table;
#[cfg(test)]
mod tests;

pub use hub::{HubNode, MeterHub};
pub use meter_state::RunUsage;
pub use paths::{journal_dir, socket_path};
pub use records::{RecordLimits, RecordStore};
