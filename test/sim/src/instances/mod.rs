//! Sandboxes and workloads. The controllers, the instance manager and the leader's resume decisions
//! are production code, and the driver is the fake one.
//!
//! In a run without instances, this module plans no event and leaves the main random stream alone.

mod activity;
mod executor;
mod operations;

pub use executor::{InstanceNode, NodeStep};

/// The kind of all workloads.
const WORKLOAD_KIND: &str = "fake";

/// The kinds that every worker offers.
pub const KINDS: [&str; 2] = [prism_spec::ContainerSpec::KIND, WORKLOAD_KIND];
