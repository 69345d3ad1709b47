//! The hub as the worker sees it.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use parking_lot::{Condvar, Mutex};
use prism_background::CallOutcome;
use prism_types::model::{
    Admission, AdmissionRequest, CallContext, MeterSnapshot, ModelCall, UsageReceipt,
};
use prism_types::{InstanceId, RunId, TaskRef, TimeMs};
use tokio::sync::{Notify, mpsc, watch};

use crate::table::{LinkId, MeterTable, ReportProgress, ToMeter};
use crate::{RecordStore, RunUsage, socket, steps};

/// How long a task's outcome waits until the leader has heard of its calls.
const REPORT_WAIT: Duration = Duration::from_secs(5);
/// How long it waits for their commit, which needs the relay to exit first.
const COMMIT_WAIT: Duration = Duration::from_millis(250);
const FLUSH_INTERVAL: Duration = Duration::from_millis(10);

/// What the hub needs from the rest of its node.
pub trait HubNode: Send + Sync {
    /// Sends snapshots to the leader.
    fn report(&self, meters: Vec<MeterSnapshot>) -> BoxFuture<'_, CallOutcome<UsageReceipt>>;

    /// Asks the leader about one call.
    fn admit(&self, request: AdmissionRequest) -> BoxFuture<'_, CallOutcome<Admission>>;

    /// The open turn and step, if the instance runs an agent. Must not block.
    fn call_context(&self, instance: InstanceId) -> CallContext;

    /// Receives the record of each call once, for tracing. Must not block.
    fn call_finished(&self, call: &ModelCall);
}

#[derive(Debug, Default)]
pub(crate) struct HubState {
    pub table: MeterTable,
    /// The unsent lines of each connection.
    pub links: BTreeMap<LinkId, mpsc::Sender<ToMeter>>,
}

/// Serves the meters of one node.
#[derive(Debug)]
pub struct MeterHub {
    records: RecordStore,
    state: Mutex<HubState>,
    /// Wakes the threads that wait in [`Self::task_usage`].
    changed: Condvar,
    /// Wakes the loop that carries out the table's steps.
    pub(crate) wake: Notify,
    is_recovered: watch::Sender<bool>,
}

impl MeterHub {
    /// Creates the hub of the worker with this directory. It does nothing before [`Self::serve`].
    pub fn new(data_dir: &Path) -> Self {
        Self {
            records: RecordStore::new(data_dir),
            state: Mutex::default(),
            changed: Condvar::new(),
            wake: Notify::new(),
            is_recovered: watch::Sender::new(false),
        }
    }

    /// The records of finished calls.
    pub fn records(&self) -> &RecordStore {
        &self.records
    }

    /// Recovers the meters of earlier daemons, and serves all meters until the future is dropped.
    pub async fn serve(self: Arc<Self>, node: Arc<dyn HubNode>) {
        let recovered = steps::on_disk(&self, RecordStore::unrecorded_meters).await;
        self.update(|state, now| {
            for meter in recovered.unwrap_or_default() {
                state.table.recover(meter, now);
            }
            self.is_recovered.send_replace(true);
        });
        tokio::join!(socket::listen(&self, &node), steps::run(&self, &*node));
    }

    /// The state of all meters that are not recorded, for a new leader.
    pub async fn snapshots(&self) -> Vec<MeterSnapshot> {
        let mut is_recovered = self.is_recovered.subscribe();
        let _sender_is_alive = is_recovered.wait_for(|it| *it).await.is_ok();
        self.state.lock().table.snapshots()
    }

    /// Reports all changes now, and waits until the leader has them. The caller sets the deadline.
    pub async fn flush(&self) {
        while !self.update(|state, _| state.table.flush()) {
            tokio::time::sleep(FLUSH_INTERVAL).await;
        }
    }

    /// Returns the calls of a task that has exited. Blocks for up to 5 s until the leader has them,
    /// so that its totals are complete when it gets the task's outcome.
    ///
    /// # Errors
    /// Fails if the totals are only in a journal that cannot be read.
    pub fn task_usage(&self, task: TaskRef, started: TimeMs) -> io::Result<RunUsage> {
        let (run, begun) = (RunId::task(task), Instant::now());
        let mut state = self.state.lock();
        let found = loop {
            let found = self.apply(&mut state, |state, _| state.table.settle_run(&run));
            let limit = match &found {
                None if *self.is_recovered.borrow() => break None,
                Some((_, ReportProgress::Recorded)) => break found,
                Some((_, ReportProgress::Reported)) => COMMIT_WAIT,
                None | Some((_, ReportProgress::Pending)) => REPORT_WAIT,
            };
            if begun.elapsed() >= limit {
                break found;
            }
            self.changed.wait_until(&mut state, begun + limit);
        };
        drop(state);
        match found {
            Some((usage, _)) => Ok(usage),
            None => self.records.run_usage(task.job.0, &run, started),
        }
    }

    pub(crate) fn update<T>(&self, event: impl FnOnce(&mut HubState, Instant) -> T) -> T {
        let result = self.apply(&mut self.state.lock(), event);
        self.changed.notify_all();
        result
    }

    fn apply<T>(&self, state: &mut HubState, event: impl FnOnce(&mut HubState, Instant) -> T) -> T {
        let now = Instant::now();
        let planned = state.table.next_wake(now);
        let result = event(state, now);
        for (link, reply) in state.table.take_replies() {
            let sender = state.links.get(&link);
            // Closing the connection makes a meter that has fallen behind reconnect and ask again.
            if sender.is_some_and(|sender| sender.try_send(reply).is_err()) {
                state.links.remove(&link);
            }
        }
        if state.table.next_wake(now) != planned {
            self.wake.notify_one();
        }
        result
    }
}
