//! A driver with its own images and network that records what the worker gives it.

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::OwnedFd;
use std::sync::{Mutex, MutexGuard};

use prism_driver::{
    Driver, DriverError, DriverEvent, DriverFuture, EventSink, Fingerprint, InventoryEntry,
    ObservedRun, StagedInstance, Usage, UsageFacet,
};
use prism_spec::{ImageRef, InstanceSpec};
use prism_types::{ImageConfig, InstanceId, Millis, ResolvedImage, TimeMs};

#[derive(Default)]
pub struct EngineState {
    pub is_down: bool,
    pub pulls_fail: bool,
    pub lookups: u64,
    /// The size of each batch whose usage was read.
    pub usage_batches: Vec<usize>,
    pub runs: BTreeMap<InstanceId, ObservedRun>,
    pub prepared: Vec<StagedInstance>,
    pub retained: BTreeSet<String>,
    events: Option<EventSink>,
}

#[derive(Default)]
pub struct RecordingDriver(Mutex<EngineState>);

prism_types::opaque_debug!(RecordingDriver);

pub fn image(digest: u64) -> ResolvedImage {
    ResolvedImage {
        reference: format!("db@sha256:{digest:064}"),
        local: false,
        config: ImageConfig {
            volumes: vec!["/data".into()],
            ..ImageConfig::default()
        },
    }
}

impl RecordingDriver {
    pub fn state(&self) -> MutexGuard<'_, EngineState> {
        self.0.lock().unwrap()
    }

    fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut EngineState) -> T,
    ) -> DriverFuture<'_, T> {
        let state = &mut *self.state();
        Box::pin(std::future::ready(match state.is_down {
            true => Err(DriverError::Unavailable("the engine is down".into())),
            false => Ok(work(state)),
        }))
    }
}

impl Driver for RecordingDriver {
    fn kinds(&self) -> Vec<String> {
        vec!["docker".into()]
    }

    fn manages_images(&self) -> bool {
        true
    }

    fn manages_network(&self) -> bool {
        true
    }

    fn fingerprint(&self) -> DriverFuture<'_, Fingerprint> {
        self.call(|_| Fingerprint {
            kinds: BTreeSet::from_iter(self.kinds()),
            ..Fingerprint::default()
        })
    }

    fn recover(&self, events: EventSink) -> DriverFuture<'_, BTreeMap<InstanceId, ObservedRun>> {
        self.call(|state| {
            state.events = Some(events);
            state.runs.clone()
        })
    }

    fn inventory(&self) -> DriverFuture<'_, Option<BTreeMap<InstanceId, InventoryEntry>>> {
        let entry = |(id, run)| {
            (
                id,
                InventoryEntry {
                    run,
                    generation: None,
                },
            )
        };
        self.call(|state| Some(state.runs.clone().into_iter().map(entry).collect()))
    }

    fn resolve_image<'a>(&'a self, _: &'a str) -> DriverFuture<'a, ResolvedImage> {
        self.call(|state| {
            state.lookups += 1;
            image(state.lookups)
        })
    }

    fn fetch_image<'a>(&'a self, _: &'a InstanceSpec) -> DriverFuture<'a, ()> {
        if self.state().pulls_fail {
            return Box::pin(async { Err(DriverError::NotFound("no such image".into())) });
        }
        self.call(|_| ())
    }

    fn retain_images(&self, keep: BTreeSet<String>) -> DriverFuture<'_, ()> {
        self.call(|state| state.retained = keep)
    }

    fn prepare<'a>(
        &'a self,
        _: InstanceId,
        _: &'a InstanceSpec,
        staged: &'a StagedInstance,
    ) -> DriverFuture<'a, Option<ImageRef>> {
        self.call(|state| {
            state.prepared.push(staged.clone());
            None
        })
    }

    fn start(&self, id: InstanceId, _: u64) -> DriverFuture<'_, ()> {
        self.call(|state| {
            let run = ObservedRun::Running {
                since: TimeMs(state.prepared.len() as u64),
            };
            state.runs.insert(id, run.clone());
            state.events.as_ref().unwrap()(DriverEvent::Instance { id, run });
        })
    }

    fn stop(&self, id: InstanceId, _: Millis) -> DriverFuture<'_, ()> {
        self.release(id)
    }

    fn release(&self, id: InstanceId) -> DriverFuture<'_, ()> {
        self.call(|state| drop(state.runs.remove(&id)))
    }

    fn destroy(&self, _: InstanceId) -> DriverFuture<'_, ()> {
        self.call(|_| ())
    }

    fn batched_usage(&self) -> Option<&dyn UsageFacet> {
        Some(self)
    }

    fn usage(&self, _: InstanceId) -> DriverFuture<'_, Usage> {
        self.call(|_| Usage::default())
    }

    fn connect(&self, _: InstanceId, _: u16) -> DriverFuture<'_, OwnedFd> {
        Box::pin(async { Err(DriverError::NotFound("the port is closed".into())) })
    }
}

impl UsageFacet for RecordingDriver {
    fn usages(&self, ids: &[InstanceId]) -> Vec<Option<Usage>> {
        self.state().usage_batches.push(ids.len());
        vec![Some(Usage::default()); ids.len()]
    }
}
