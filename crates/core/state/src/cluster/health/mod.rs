//! Pure checks of what should be true of a cluster. Each returns a condition for every exception,
//! whatever caused it.

mod instances;
mod servers;
mod volumes;

pub use instances::InstanceTracker;
pub use servers::{ReplicaProgress, ReplicaTracker};
