//! The interface through which a worker runs instances.
//!
//! A *run* is one start of an instance, up to its exit. For each run the worker calls `prepare`,
//! `start`, optionally `stop`, and after the exit `release`. It calls `destroy` after the last
//! release. All five are idempotent, and the last three succeed for an unknown instance.
//!
//! A *facet* is a trait for an optional driver feature, such as exec or pausing.

#![forbid(unsafe_code)]

mod disk_copies;
mod event;
mod facets;
mod listeners;
mod staged;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::pin::Pin;

use prism_spec::{ImageRef, InstanceSpec};
use prism_types::{DriverOffer, InstanceId, Millis, ResolvedImage};

pub use disk_copies::{CopyKind, DiskCopy, DiskCopyFacet};
pub use event::{DriverEvent, EventSink};
pub use facets::{
    AgentFacet, ConsoleFacet, DiskSnapshotFacet, ExecCommand, ExecFacet, FilesFacet, FreezeFacet,
    PauseFacet, SnapshotFacet, UsageFacet,
};
pub use listeners::{has_remote_connection, host_ports, parse_listeners, process_listeners};
pub use prism_lifecycle::{InventoryEntry, ObservedRun};
pub use prism_runtime::{
    Entry, EntryKind, OpenedChannel, RuntimeError as DriverError, SnapshotSize, Usage, Volume,
};
pub use prism_types::DiskSnapshot;
pub use staged::{DiskSource, LogTarget, StagedBuild, StagedEnv, StagedInstance};

/// The result of a driver call.
pub type DriverResult<T> = Result<T, DriverError>;

/// A driver call in progress. The worker polls it on a Tokio runtime, so it must not block.
pub type DriverFuture<'a, T> = Pin<Box<dyn Future<Output = DriverResult<T>> + Send + 'a>>;

/// A driver's current capabilities on this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fingerprint {
    /// The subset of [`Driver::kinds`] that can start now.
    pub kinds: BTreeSet<String>,
    /// Status that the node reports for each of the driver's instance kinds. A default value is not reported.
    pub status: DriverOffer,
}

/// A backend that runs instances of one or more kinds, such as `docker`. Runs outlive the driver
/// object and the daemon.
pub trait Driver: Debug + Send + Sync + 'static {
    /// The names of the kinds that this driver handles.
    fn kinds(&self) -> Vec<String>;

    /// Checks which instance kinds can start. Called at every heartbeat. While this fails, the node
    /// offers none of the driver's kinds, shows the error and ignores failed health probes.
    fn fingerprint(&self) -> DriverFuture<'_, Fingerprint>;

    /// The first call. Returns the runs that are not yet released, and sends all later events to
    /// `events`. Execs that are not yet released are replayed as events. After `Unavailable` or a
    /// timeout, the worker leaves the driver's instances as they are and calls this again.
    fn recover(&self, events: EventSink) -> DriverFuture<'_, BTreeMap<InstanceId, ObservedRun>>;

    /// Removes the files of all instances outside `keep`. Called once, before any `prepare`.
    fn remove_leftovers(&self, _keep: BTreeSet<InstanceId>) -> DriverFuture<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    /// The unreleased runs as the runtime sees them now, including those that this process did not
    /// start, or `None` if the driver cannot list them. Called every reconcile interval. An error
    /// means that the runs are unknown, never that they are gone.
    fn inventory(&self) -> DriverFuture<'_, Option<BTreeMap<InstanceId, InventoryEntry>>> {
        Box::pin(async { Ok(None) })
    }

    /// Whether the driver resolves, fetches and stores its own images.
    fn manages_images(&self) -> bool {
        false
    }

    /// Whether the driver connects its instances and publishes their ports without the relay.
    fn manages_network(&self) -> bool {
        false
    }

    /// Pins an image name and reads the image's settings. May take as long as a pull.
    fn resolve_image<'a>(&'a self, name: &'a str) -> DriverFuture<'a, ResolvedImage> {
        let problem = format!("this driver cannot resolve the image {name}");
        Box::pin(async move { Err(DriverError::Unsupported(problem)) })
    }

    /// Adds a built image to the driver's own store, unless it is there. The directory `blobs` has
    /// its blobs by digest. Called before [`Self::fetch_image`].
    fn import_image<'a>(
        &'a self,
        _image: &'a prism_types::BuiltImage,
        _blobs: &'a Path,
    ) -> DriverFuture<'a, ()> {
        let problem = "this driver cannot run built images".to_owned();
        Box::pin(async move { Err(DriverError::Unsupported(problem)) })
    }

    /// Makes the spec's image available. Called before each `prepare`, and dropped if the start is
    /// cancelled.
    fn fetch_image<'a>(&'a self, _spec: &'a InstanceSpec) -> DriverFuture<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Lets the driver remove the images that it pulled, except for these pinned references.
    fn retain_images(&self, _keep: BTreeSet<String>) -> DriverFuture<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Deletes the directory of an unused managed volume that the worker lacks permission to
    /// delete. Returns false if the driver does not support this. The parent directory belongs to
    /// the worker.
    fn remove_volume<'a>(&'a self, _dir: &'a Path) -> DriverFuture<'a, bool> {
        Box::pin(async { Ok(false) })
    }

    /// Sets up the disk and the next run. Returns the exact image, if later runs must use it.
    fn prepare<'a>(
        &'a self,
        id: InstanceId,
        spec: &'a InstanceSpec,
        staged: &'a StagedInstance,
    ) -> DriverFuture<'a, Option<ImageRef>>;

    /// Starts the prepared run, or fails with `NotFound` if there is none. After success, the run's
    /// exit is always reported, even if the run never started or was lost.
    fn start(&self, id: InstanceId, generation: u64) -> DriverFuture<'_, ()>;

    /// Asks the run to exit and kills it after `grace`. May return before the exit.
    fn stop(&self, id: InstanceId, grace: Millis) -> DriverFuture<'_, ()>;

    /// Forgets a run that has finished or was only prepared. The disk stays.
    fn release(&self, id: InstanceId) -> DriverFuture<'_, ()>;

    /// Removes all state of a released instance except its logs, which belong to the worker.
    fn destroy(&self, id: InstanceId) -> DriverFuture<'_, ()>;

    /// The run's resource usage, or `NotFound` if the instance is not running.
    fn usage(&self, id: InstanceId) -> DriverFuture<'_, Usage>;

    /// Reads the usage of many runs in one call, if the driver can.
    fn batched_usage(&self) -> Option<&dyn UsageFacet> {
        None
    }

    /// Returns a non-blocking stream socket connected to a TCP port inside the instance. Fails with
    /// `NotFound` if the port is closed or the instance is not running.
    fn connect(&self, id: InstanceId, port: u16) -> DriverFuture<'_, OwnedFd>;

    /// The addresses of the run's TCP listeners. After an error, the worker tries the ports that it
    /// knows with [`Self::connect`].
    fn listeners(&self, _id: InstanceId) -> DriverFuture<'_, Vec<SocketAddr>> {
        let problem = "this driver cannot list an instance's sockets".to_owned();
        Box::pin(async move { Err(DriverError::Unsupported(problem)) })
    }

    /// Commands inside instances, if supported.
    fn exec(&self) -> Option<&dyn ExecFacet> {
        None
    }

    /// File access and channels, if supported.
    fn files(&self) -> Option<&dyn FilesFacet> {
        None
    }

    /// Pausing and resuming, if supported.
    fn pausing(&self) -> Option<&dyn PauseFacet> {
        None
    }

    /// Freezing for backups, if supported.
    fn freezing(&self) -> Option<&dyn FreezeFacet> {
        None
    }

    /// Leases and freezing, if the driver can run agents.
    fn agents(&self) -> Option<&dyn AgentFacet> {
        None
    }

    /// The serial console, if there is one.
    fn console(&self) -> Option<&dyn ConsoleFacet> {
        None
    }

    /// Snapshots that are restored in place, if supported.
    fn disk_snapshots(&self) -> Option<&dyn DiskSnapshotFacet> {
        None
    }

    /// Copies of pool disks, if supported.
    fn disk_copies(&self) -> Option<&dyn DiskCopyFacet> {
        None
    }

    /// Snapshot archives, if supported.
    fn snapshots(&self) -> Option<&dyn SnapshotFacet> {
        None
    }
}
