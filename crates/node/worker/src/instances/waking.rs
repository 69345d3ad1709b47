//! Watches the listeners of a starting instance while a request waits for it, so that its readiness
//! check runs as soon as a port opens.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use prism_lifecycle::{Input, SavedInstance};
use prism_services::EndpointState;
use prism_types::{InstanceId, Millis};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::drivers::with_timeout;
use super::handle::ExecutorInbox;
use crate::lease::boot_now;
use crate::session::WorkerShared;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The interval for a driver that cannot list sockets. Its scans connect to the ports instead.
const BLIND_INTERVAL: Duration = Duration::from_millis(100);
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
const LIST_TIMEOUT: Duration = Duration::from_secs(1);
/// The most listings that a node makes in one interval. Further instances take turns.
const POLLS_MAX: usize = 4;

/// One task for each starting instance of a workload that scales on requests or to zero.
pub(super) struct ListenerWatches {
    tasks: BTreeMap<InstanceId, AbortOnDropHandle<()>>,
    turns: Arc<Semaphore>,
}

impl Default for ListenerWatches {
    fn default() -> Self {
        Self {
            tasks: BTreeMap::new(),
            turns: Arc::new(Semaphore::new(POLLS_MAX)),
        }
    }
}

impl ListenerWatches {
    /// Starts or ends the watch of an instance whose record has changed.
    pub(super) fn update(
        &mut self,
        shared: &Arc<WorkerShared>,
        inbox: &ExecutorInbox,
        record: &SavedInstance,
    ) {
        if record.endpoint_state() != EndpointState::Starting {
            self.remove(record.id);
        } else if !self.tasks.contains_key(&record.id) && counts_requests(shared, record) {
            let task = watch(
                shared.clone(),
                inbox.clone(),
                record.clone(),
                self.turns.clone(),
            );
            self.tasks
                .insert(record.id, AbortOnDropHandle::new(prism_spawn::task(task)));
        }
    }

    pub(super) fn remove(&mut self, id: InstanceId) {
        self.tasks.remove(&id);
    }
}

fn counts_requests(shared: &WorkerShared, record: &SavedInstance) -> bool {
    shared.membership.with_view(shared.config.node, |view| {
        let entry = record
            .replica
            .and_then(|it| view.table.service(it.workload));
        entry.is_some_and(|entry| entry.counts_requests)
    })
}

async fn watch(
    shared: Arc<WorkerShared>,
    inbox: ExecutorInbox,
    record: SavedInstance,
    turns: Arc<Semaphore>,
) {
    let (Some(proxy), Ok(registered)) =
        (&shared.membership.proxy, shared.drivers.find(&record.spec))
    else {
        return;
    };
    let (id, started, mut reports) = (record.id, boot_now(), proxy.reports());
    let mut known: Vec<SocketAddr> = Vec::new();
    loop {
        let load = reports.borrow_and_update().load.clone();
        let age = Millis(boot_now().0.saturating_sub(started.0));
        let is_awaited = shared
            .membership
            .with_view(shared.config.node, |view| view.is_awaited(id, age, &load));
        if !is_awaited || !registered.is_reachable() {
            // The proxy reports the first held request at once. Changes of the table send no signal.
            if let Ok(Err(_)) = timeout(RECHECK_INTERVAL, reports.changed()).await {
                return;
            }
            continue;
        }
        let turn = turns.acquire().await;
        let next = Instant::now() + POLL_INTERVAL;
        let listing = with_timeout(LIST_TIMEOUT, registered.driver.listeners(id));
        let (listed, ()) = tokio::join!(report_new(&inbox, id, &mut known, listing), async {
            // The turn ends on time, so that a slow guest delays no other instance.
            sleep_until(next).await;
            drop(turn);
        });
        if !listed {
            if record.spec.health_check().is_none() {
                inbox.input(Input::Listening(id));
            }
            sleep(BLIND_INTERVAL).await;
        }
    }
}

/// Returns whether the listing succeeded.
async fn report_new(
    inbox: &ExecutorInbox,
    id: InstanceId,
    known: &mut Vec<SocketAddr>,
    listing: impl Future<Output = prism_driver::DriverResult<Vec<SocketAddr>>>,
) -> bool {
    let Ok(mut listeners) = listing.await else {
        return false;
    };
    listeners.sort_unstable();
    if listeners.iter().any(|it| known.binary_search(it).is_err()) {
        inbox.input(Input::Listening(id));
        // The next listing must not compete with the readiness check for a CPU.
        sleep(POLL_INTERVAL).await;
    }
    *known = listeners;
    true
}
