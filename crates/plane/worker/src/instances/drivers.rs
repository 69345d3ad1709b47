//! The node's drivers, by the kinds that they handle.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use prism_driver::{Driver, DriverError, DriverResult, ExecFacet, FilesFacet, SnapshotFacet};
use prism_spec::InstanceSpec;
use tokio::sync::Semaphore;

/// Concurrent operations per driver and queue. More would only compete for the same disk.
const CONCURRENCY: usize = 4;

/// A driver with separate queues, so that slow operations do not delay quick ones.
pub(super) struct RegisteredDriver {
    pub(super) driver: Arc<dyn Driver>,
    pub(super) quick_starts: Semaphore,
    /// Starts that may pull an image or restore a snapshot.
    pub(super) slow_starts: Semaphore,
    /// Other starts that wait for secrets from the leader.
    pub(super) secret_starts: Semaphore,
    pub(super) removals: Semaphore,
    kinds: Vec<String>,
    offered: Mutex<BTreeSet<String>>,
}

impl RegisteredDriver {
    /// Takes a new fingerprint and returns whether it differs from the last.
    pub(super) async fn refresh(&self) -> bool {
        let kinds = match self.driver.fingerprint().await {
            Ok(fingerprint) => fingerprint.kinds,
            Err(e) => {
                tracing::debug!(kinds = ?self.kinds, error = %e, "a driver is unavailable");
                BTreeSet::new()
            }
        };
        let mut offered = self.offered.lock().unwrap_or_else(PoisonError::into_inner);
        let changed = *offered != kinds;
        *offered = kinds;
        changed
    }
}

/// If several drivers handle a kind, the first is used.
pub(crate) struct DriverSet(Vec<Arc<RegisteredDriver>>);

impl DriverSet {
    pub(crate) fn new(drivers: Vec<Arc<dyn Driver>>) -> Self {
        let register = |driver: Arc<dyn Driver>| RegisteredDriver {
            kinds: driver.kinds(),
            driver,
            quick_starts: Semaphore::new(CONCURRENCY),
            slow_starts: Semaphore::new(CONCURRENCY),
            secret_starts: Semaphore::new(CONCURRENCY),
            // One large disk can take minutes to remove.
            removals: Semaphore::new(4 * CONCURRENCY),
            offered: Mutex::default(),
        };
        Self(drivers.into_iter().map(register).map(Arc::new).collect())
    }

    pub(super) fn all(&self) -> &[Arc<RegisteredDriver>] {
        &self.0
    }

    pub(super) fn find(&self, spec: &InstanceSpec) -> DriverResult<&Arc<RegisteredDriver>> {
        let kind = spec.kind.name();
        let found = self.0.iter().find(|d| d.kinds.iter().any(|k| k == kind));
        found.ok_or_else(|| {
            DriverError::Unsupported(format!("this node has no driver for the kind {kind:?}"))
        })
    }

    /// The kinds of the latest fingerprints.
    pub(crate) fn offered_kinds(&self) -> BTreeSet<String> {
        let each = self.0.iter().map(|registered| registered.offered.lock());
        each.flat_map(|kinds| kinds.unwrap_or_else(PoisonError::into_inner).clone())
            .collect()
    }

    pub(crate) fn exec(&self, spec: &InstanceSpec) -> DriverResult<&dyn ExecFacet> {
        let facet = self.find(spec)?.driver.exec();
        facet.ok_or_else(|| unsupported(spec, "commands"))
    }

    pub(crate) fn files(&self, spec: &InstanceSpec) -> DriverResult<&dyn FilesFacet> {
        let facet = self.find(spec)?.driver.files();
        facet.ok_or_else(|| unsupported(spec, "file access"))
    }

    pub(crate) fn snapshots(&self, spec: &InstanceSpec) -> DriverResult<&dyn SnapshotFacet> {
        let facet = self.find(spec)?.driver.snapshots();
        facet.ok_or_else(|| unsupported(spec, "snapshots"))
    }
}

fn unsupported(spec: &InstanceSpec, feature: &str) -> DriverError {
    DriverError::Unsupported(format!(
        "the kind {:?} does not support {feature}",
        spec.kind.name()
    ))
}
