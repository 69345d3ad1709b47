//! The three lease durations from which leaders and workers enforce single-instance jobs.

use crate::Millis;

/// Duration of a worker's lease, measured from when it sent the last renewal request that a leader acknowledged.
pub const LEASE: Millis = Millis(15_000);

/// A node kills leased work this long before the lease expires, to allow for clock drift and for the kill itself.
pub const LEASE_MARGIN: Millis = Millis(3_000);

/// Delay between the latest possible expiry of a node's lease and restarting its work elsewhere.
pub const LEASE_GRACE: Millis = Millis(2_000);

/// Time from a node's last acknowledged renewal request until it kills its leased work.
pub const LEASE_KILL: Millis = Millis(LEASE.0 - LEASE_MARGIN.0);

/// Time from the last contact with a node until its work may restart elsewhere.
pub const LEASE_WAIT: Millis = Millis(LEASE.0 + LEASE_GRACE.0);
