//! The lifecycle calls. Those that only send a message to the runtime need no blocking thread.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use prism_driver::{
    AgentFacet, DiskSource, Driver, DriverError, DriverFuture, DriverResult, EventSink, ExecFacet,
    FilesFacet, Fingerprint, FreezeFacet, InventoryEntry, ObservedRun, OpenedChannel, PauseFacet,
    SnapshotFacet, StagedInstance, Usage, UsageFacet,
};
use prism_spec::{ContainerSpec, ImageRef, InstanceSpec, ProcessSpec};
use prism_types::{Endpoint, InstanceId, Millis, RunId, driver_feature};

use crate::{NativeDriver, NativeHost};

/// Runs a driver call on a blocking thread.
pub fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> DriverResult<T> + Send + 'static,
) -> DriverFuture<'static, T> {
    Box::pin(async move {
        let done = prism_spawn::blocking(work).await;
        done.unwrap_or_else(|e| Err(DriverError::Unavailable(format!("internal error: {e}"))))
    })
}

/// Converts the result of opening [`Endpoint::Connect`] to that of [`Driver::connect`].
pub fn connected_socket(opened: DriverResult<OpenedChannel>) -> DriverResult<OwnedFd> {
    match opened {
        // The engine reports a refused connection as an invalid endpoint.
        Err(DriverError::Invalid(why)) => Err(DriverError::NotFound(why)),
        opened => Ok(opened?.socket),
    }
}

impl NativeDriver {
    fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&NativeHost) -> DriverResult<T> + Send + 'static,
    ) -> DriverFuture<'_, T> {
        let host = Arc::clone(&self.host);
        blocking(move || work(&host))
    }
}

impl Driver for NativeDriver {
    fn kinds(&self) -> Vec<String> {
        vec![ContainerSpec::KIND.to_owned(), ProcessSpec::KIND.to_owned()]
    }

    fn fingerprint(&self) -> DriverFuture<'_, Fingerprint> {
        Box::pin(async move {
            let mut kinds = BTreeSet::from_iter(self.kinds());
            if !self.host.runtime.supports_workloads() {
                kinds.remove(ProcessSpec::KIND);
            }
            let mut found = Fingerprint {
                kinds,
                ..Fingerprint::default()
            };
            if self.host.config.in_memory {
                found.status.missing_features = [driver_feature::FILES_ON_DISK.to_owned()].into();
            }
            if !self.host.runtime.guards_memory() {
                found
                    .status
                    .missing_features
                    .insert(driver_feature::MEMORY_GUARD.to_owned());
            }
            Ok(found)
        })
    }

    fn recover(&self, events: EventSink) -> DriverFuture<'_, BTreeMap<InstanceId, ObservedRun>> {
        Box::pin(async move {
            if self.host.config.precreate_disks {
                let host = Arc::clone(&self.host);
                prism_spawn::blocking(move || host.spares.fill(&*host.files));
            }
            self.blocking(move |host| host.router.recover(&*host.runtime, events))
                .await
        })
    }

    fn remove_leftovers(&self, keep: BTreeSet<InstanceId>) -> DriverFuture<'_, ()> {
        self.blocking(move |host| {
            host.remove_disks_except(&keep);
            Ok(())
        })
    }

    fn inventory(&self) -> DriverFuture<'_, Option<BTreeMap<InstanceId, InventoryEntry>>> {
        self.blocking(|host| Ok(host.router.inventory(host.runtime.observe()?)))
    }

    fn prepare<'a>(
        &'a self,
        id: InstanceId,
        spec: &'a InstanceSpec,
        staged: &'a StagedInstance,
    ) -> DriverFuture<'a, Option<ImageRef>> {
        let is_one_rename = staged.disk == DiskSource::Empty
            && staged.image.is_none()
            && *spec.image() == ImageRef::Host
            && !self.host.scratch_dir(id).exists();
        let (spec, staged) = (spec.clone(), staged.clone());
        let work = move |host: &NativeHost| -> DriverResult<Option<ImageRef>> {
            let disk = staged.disk.clone();
            let dir = (!host.config.in_memory).then(|| host.scratch_dir(id));
            let (mut launch, pinned_image) = host.builder().build_launch(id, &spec, staged, dir)?;
            if !host.router.has_run(id) {
                let shared = host.prepare_disk(id, &spec, &disk, pinned_image.as_ref())?;
                launch.layers.splice(..0, shared);
                host.router.set_prepared(id, launch);
            }
            Ok(pinned_image)
        };
        // The common start skips the round trip to a blocking thread.
        if is_one_rename {
            return Box::pin(async move { work(&self.host) });
        }
        self.blocking(work)
    }

    fn start(&self, id: InstanceId, _generation: u64) -> DriverFuture<'_, ()> {
        Box::pin(async move { self.host.router.launch(&*self.host.runtime, id) })
    }

    fn stop(&self, id: InstanceId, grace: Millis) -> DriverFuture<'_, ()> {
        Box::pin(async move { self.host.runtime.stop(&[RunId::sandbox(id)], grace) })
    }

    fn release(&self, id: InstanceId) -> DriverFuture<'_, ()> {
        Box::pin(async move {
            self.host.router.set_released(id);
            self.host.runtime.forget(&[RunId::sandbox(id)])
        })
    }

    fn destroy(&self, id: InstanceId) -> DriverFuture<'_, ()> {
        self.blocking(move |host| {
            host.router.remove(id);
            host.remove_disk(id)
        })
    }

    fn usage(&self, id: InstanceId) -> DriverFuture<'_, Usage> {
        self.blocking(move |host| host.runtime.usage(&RunId::sandbox(id)))
    }

    fn batched_usage(&self) -> Option<&dyn UsageFacet> {
        Some(&*self.host)
    }

    fn listeners(&self, id: InstanceId) -> DriverFuture<'_, Vec<SocketAddr>> {
        self.blocking(move |host| {
            let root = host.runtime.root_to_inspect(&RunId::sandbox(id))?;
            prism_driver::process_listeners(root.parent().unwrap_or(&root))
        })
    }

    fn connect(&self, id: InstanceId, port: u16) -> DriverFuture<'_, OwnedFd> {
        self.blocking(move |host| {
            let (run, disk) = (RunId::sandbox(id), (host.scratch_dir(id), 0));
            connected_socket(host.files.open(&run, Endpoint::Connect(port), disk))
        })
    }

    fn freezing(&self) -> Option<&dyn FreezeFacet> {
        Some(&*self.host)
    }

    fn pausing(&self) -> Option<&dyn PauseFacet> {
        let facet: &dyn PauseFacet = &*self.host;
        self.host.runtime.supports_pausing().then_some(facet)
    }

    fn agents(&self) -> Option<&dyn AgentFacet> {
        Some(&*self.host)
    }

    fn exec(&self) -> Option<&dyn ExecFacet> {
        Some(&*self.host)
    }

    fn files(&self) -> Option<&dyn FilesFacet> {
        Some(&*self.host)
    }

    fn snapshots(&self) -> Option<&dyn SnapshotFacet> {
        Some(&*self.host)
    }
}

impl UsageFacet for NativeHost {
    fn usages(&self, ids: &[InstanceId]) -> Vec<Option<Usage>> {
        let runs = Vec::from_iter(ids.iter().copied().map(RunId::sandbox));
        self.runtime.usages(&runs)
    }
}
