//! The node's drivers, by the kinds that they handle.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use prism_driver::{
    AgentFacet, ConsoleFacet, DiskCopyFacet, DiskSnapshotFacet, Driver, DriverError, DriverFuture,
    DriverResult, ExecFacet, FilesFacet, Fingerprint, FreezeFacet, PauseFacet, SnapshotFacet,
};
use prism_spec::InstanceSpec;
use prism_telemetry::{catalog, global};
use prism_types::DriverOffer;
use tokio::sync::{Semaphore, watch};

use super::error::OperationError;
use super::fetch::FetchQueue;

pub(super) const FINGERPRINT_TIMEOUT: Duration = Duration::from_secs(5);

/// Concurrent operations per driver and queue. More would only compete for the same disk.
const CONCURRENCY: usize = 4;

/// A driver with separate queues, so that slow operations do not delay quick ones.
pub(crate) struct RegisteredDriver {
    pub(crate) driver: Arc<dyn Driver>,
    pub(super) quick_starts: Semaphore,
    /// Sandbox starts that may pull an image or restore a snapshot.
    pub(super) slow_starts: Semaphore,
    /// Other starts that wait for secrets from the leader.
    pub(super) secret_starts: Semaphore,
    pub(super) removals: Semaphore,
    pub(super) fetches: FetchQueue,
    pub(super) kinds: Vec<String>,
    /// See [`crate::Config::optional_kinds`].
    is_optional: bool,
    /// Whether [`Driver::recover`] has succeeded. Other calls must wait for that.
    pub(super) recovered: AtomicBool,
    fingerprint: watch::Sender<Fingerprint>,
}

/// Fails a driver call with `Unavailable` after `limit`.
pub(crate) async fn with_timeout<T>(limit: Duration, call: DriverFuture<'_, T>) -> DriverResult<T> {
    tokio::time::timeout(limit, call).await.unwrap_or_else(|_| {
        Err(DriverError::Unavailable(format!(
            "the driver did not respond within {limit:?}"
        )))
    })
}

impl RegisteredDriver {
    /// Takes a new fingerprint and returns whether it differs from the last.
    pub(super) async fn refresh(&self) -> bool {
        self.set_fingerprint(with_timeout(FINGERPRINT_TIMEOUT, self.driver.fingerprint()).await)
    }

    /// Returns whether the fingerprint has changed.
    pub(super) fn set_fingerprint(&self, result: DriverResult<Fingerprint>) -> bool {
        let has_answered = result.is_ok();
        let new = result.unwrap_or_else(|e| Fingerprint {
            kinds: BTreeSet::new(),
            status: DriverOffer {
                error: Some(e.to_string()),
                ..DriverOffer::default()
            },
        });
        let is_up = new.status.error.is_none();
        for kind in &self.kinds {
            global().set(&catalog::DRIVER_UP, [kind.as_str()], is_up.into());
        }
        self.fingerprint.send_if_modified(|current| {
            let kinds = &self.kinds;
            match (&current.status.error, &new.status.error) {
                (None, Some(error))
                    if self.is_optional && has_answered && current.kinds.is_empty() =>
                {
                    tracing::info!(?kinds, %error, "a driver is not set up on this host");
                }
                (None, Some(error)) => tracing::warn!(?kinds, %error, "a driver is unavailable"),
                (Some(_), None) => tracing::info!(?kinds, "a driver is available again"),
                _ => {}
            }
            let changed = *current != new;
            *current = new;
            changed
        })
    }

    pub(super) fn is_reachable(&self) -> bool {
        self.fingerprint.borrow().status.error.is_none()
    }

    /// Repeats the scheduler's check, because the operator may have withdrawn the permission since.
    pub(super) fn check_privilege(&self, spec: &InstanceSpec) -> Result<(), OperationError> {
        if !spec.needs_privilege() || self.fingerprint.borrow().status.privileged {
            return Ok(());
        }
        let setting = spec.privileged_setting().unwrap_or_default();
        Err(OperationError::Privileged(setting))
    }

    pub(super) async fn until_reachable(&self) {
        let mut changes = self.fingerprint.subscribe();
        while !self.is_reachable() && changes.changed().await.is_ok() {}
    }

    /// The driver, or the reason why it has not recovered yet.
    pub(super) fn ready(&self) -> DriverResult<&Arc<dyn Driver>> {
        if self.recovered.load(Ordering::Acquire) {
            return Ok(&self.driver);
        }
        let error = self.fingerprint.borrow().status.error.clone();
        Err(DriverError::Unavailable(error.unwrap_or_default()))
    }
}

/// If several drivers handle a kind, the first is used.
pub(crate) struct DriverSet(Vec<Arc<RegisteredDriver>>);

impl DriverSet {
    pub(crate) fn new(drivers: Vec<Arc<dyn Driver>>, optional_kinds: &[String]) -> Self {
        let register = |driver: Arc<dyn Driver>| RegisteredDriver {
            kinds: driver.kinds(),
            is_optional: driver.kinds().iter().all(|it| optional_kinds.contains(it)),
            driver,
            quick_starts: Semaphore::new(CONCURRENCY),
            slow_starts: Semaphore::new(CONCURRENCY),
            secret_starts: Semaphore::new(CONCURRENCY),
            // One large disk can take minutes to remove.
            removals: Semaphore::new(4 * CONCURRENCY),
            fetches: FetchQueue::new(4 * CONCURRENCY),
            recovered: AtomicBool::new(false),
            fingerprint: watch::Sender::default(),
        };
        Self(drivers.into_iter().map(register).map(Arc::new).collect())
    }

    pub(super) fn all(&self) -> &[Arc<RegisteredDriver>] {
        &self.0
    }

    /// The kinds for which the driver with this index is the first.
    pub(super) fn kinds_of(&self, index: usize) -> Vec<String> {
        let mut kinds = self.0[index].kinds.clone();
        kinds.retain(|kind| !self.0[..index].iter().any(|d| d.kinds.contains(kind)));
        kinds
    }

    pub(crate) fn find(&self, spec: &InstanceSpec) -> DriverResult<&Arc<RegisteredDriver>> {
        self.find_kind(spec.kind.name())
    }

    pub(super) fn manages_network(&self, spec: &InstanceSpec) -> bool {
        self.find(spec)
            .is_ok_and(|found| found.driver.manages_network())
    }

    /// The driver for a kind, if it has recovered.
    pub(crate) fn ready(&self, kind: &str) -> DriverResult<&Arc<dyn Driver>> {
        self.find_kind(kind)?.ready()
    }

    /// Takes a new fingerprint of a recovered driver, and returns whether it has changed.
    pub(crate) async fn refresh(&self, kind: &str) -> bool {
        match self.find_kind(kind) {
            Ok(registered) => registered.refresh().await,
            Err(_) => false,
        }
    }

    /// The reachable drivers that store their own images.
    pub(crate) fn image_managers(&self) -> Vec<Arc<dyn Driver>> {
        self.reachable()
            .filter(|driver| driver.manages_images())
            .cloned()
            .collect()
    }

    pub(crate) fn reachable(&self) -> impl Iterator<Item = &Arc<dyn Driver>> {
        self.0
            .iter()
            .filter(|d| d.is_reachable())
            .map(|d| &d.driver)
    }

    fn find_kind(&self, kind: &str) -> DriverResult<&Arc<RegisteredDriver>> {
        let found = self.0.iter().find(|d| d.kinds.iter().any(|k| k == kind));
        found.ok_or_else(|| {
            DriverError::Unsupported(format!("this node has no driver for the kind {kind:?}"))
        })
    }

    /// The kinds of the latest fingerprints.
    pub(crate) fn offered_kinds(&self) -> BTreeSet<String> {
        self.0
            .iter()
            .flat_map(|registered| registered.fingerprint.borrow().kinds.clone())
            .collect()
    }

    /// The latest status of each kind whose driver reports one.
    pub(crate) fn statuses(&self) -> BTreeMap<String, DriverOffer> {
        let mut statuses = BTreeMap::new();
        for registered in self.0.iter().rev() {
            let mut status = registered.fingerprint.borrow().status.clone();
            let is_offered = !registered.fingerprint.borrow().kinds.is_empty();
            status.can_pause = is_offered && registered.driver.pausing().is_some();
            statuses.extend(
                registered
                    .kinds
                    .iter()
                    .map(|kind| (kind.clone(), status.clone())),
            );
        }
        statuses.retain(|_, status| *status != DriverOffer::default());
        statuses
    }

    pub(crate) fn exec(&self, spec: &InstanceSpec) -> DriverResult<&dyn ExecFacet> {
        let facet = self.find(spec)?.ready()?.exec();
        facet.ok_or_else(|| unsupported(spec, "commands"))
    }

    pub(crate) fn files(&self, spec: &InstanceSpec) -> DriverResult<&dyn FilesFacet> {
        let facet = self.find(spec)?.driver.files();
        facet.ok_or_else(|| unsupported(spec, "file access"))
    }

    pub(crate) fn pausing(&self, spec: &InstanceSpec) -> DriverResult<&dyn PauseFacet> {
        let facet = self.find(spec)?.ready()?.pausing();
        facet.ok_or_else(|| unsupported(spec, "pausing"))
    }

    pub(crate) fn freezing(&self, spec: &InstanceSpec) -> DriverResult<&dyn FreezeFacet> {
        let facet = self.find(spec)?.ready()?.freezing();
        facet.ok_or_else(|| unsupported(spec, "freezing; stop it first"))
    }

    pub(crate) fn agents(&self, spec: &InstanceSpec) -> DriverResult<&dyn AgentFacet> {
        let facet = self.find(spec)?.driver.agents();
        facet.ok_or_else(|| unsupported(spec, "agents"))
    }

    pub(crate) fn console(&self, spec: &InstanceSpec) -> DriverResult<&dyn ConsoleFacet> {
        let facet = self.find(spec)?.ready()?.console();
        facet.ok_or_else(|| unsupported(spec, "a console; use prismctl workload exec"))
    }

    pub(crate) fn disk_snapshots(
        &self,
        spec: &InstanceSpec,
    ) -> DriverResult<&dyn DiskSnapshotFacet> {
        let facet = self.find(spec)?.ready()?.disk_snapshots();
        facet.ok_or_else(|| unsupported(spec, "disk snapshots"))
    }

    pub(crate) fn disk_copies(&self, spec: &InstanceSpec) -> DriverResult<&dyn DiskCopyFacet> {
        let facet = self.find(spec)?.driver.disk_copies();
        facet.ok_or_else(|| unsupported(spec, "copies of its disks"))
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
