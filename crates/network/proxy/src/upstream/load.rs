//! Counts open requests for scaling.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize};

use prism_services::ServiceLoad;
use prism_types::WorkloadId;
use tokio::sync::{Notify, Semaphore};

use super::Upstreams;
use super::traffic::TrafficLog;

/// The most requests that wait for one service. It exceeds one client's connection limit.
pub(super) const MAX_HELD: usize = 10_000;

#[derive(Debug)]
pub(super) struct ServiceActivity {
    open: AtomicU32,
    active: AtomicBool,
    pub traffic: Arc<TrafficLog>,
    pub held: Semaphore,
    pub cursor: AtomicUsize,
    /// Signals a change of the service or its endpoints.
    pub changed: Notify,
    /// Held by the one request that retries refused connections at the shortest interval.
    pub scout: Semaphore,
    /// Signals that a request has connected after it was refused.
    pub recovered: Notify,
}

impl Default for ServiceActivity {
    fn default() -> Self {
        Self {
            open: 0.into(),
            active: false.into(),
            traffic: Arc::default(),
            held: Semaphore::new(MAX_HELD),
            cursor: 0.into(),
            changed: Notify::new(),
            scout: Semaphore::new(1),
            recovered: Notify::new(),
        }
    }
}

/// Counts one open request until it is dropped.
#[derive(Debug)]
pub struct RequestGuard {
    activity: Arc<ServiceActivity>,
    is_open: bool,
}

impl RequestGuard {
    pub(crate) fn traffic(&self) -> Arc<TrafficLog> {
        self.activity.traffic.clone()
    }

    /// Lets a keep-alive connection count only during its requests.
    pub(crate) fn set_open(&mut self, open: bool) {
        match (std::mem::replace(&mut self.is_open, open), open) {
            (false, true) => {
                self.activity.open.fetch_add(1, Relaxed);
            }
            (true, false) => {
                self.activity.active.store(true, Relaxed);
                self.activity.open.fetch_sub(1, Relaxed);
            }
            _ => {}
        }
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.set_open(false);
    }
}

impl Upstreams {
    /// Counts a request. Call it before choosing an endpoint, so that a held request wakes the service.
    pub fn begin_request(&self, service: WorkloadId) -> RequestGuard {
        let mut guard = RequestGuard {
            activity: self.activity(service).unwrap_or_default(),
            is_open: false,
        };
        guard.set_open(true);
        guard
    }

    pub(super) fn activity(&self, service: WorkloadId) -> Option<Arc<ServiceActivity>> {
        Some(self.pools().services.get(&service)?.activity.clone())
    }

    /// The load of counted services that had requests since the previous call.
    pub(crate) fn take_load(&self) -> Vec<ServiceLoad> {
        let table = self.table();
        let counted = table
            .services()
            .filter(|entry| entry.counts_requests || entry.asleep);
        let load = counted.filter_map(|entry| {
            let activity = self.activity(entry.id)?;
            let open = activity.open.load(Relaxed);
            let active = activity.active.swap(false, Relaxed) || open > 0;
            active.then_some(ServiceLoad {
                service: entry.id,
                open,
                active,
            })
        });
        load.collect()
    }
}
